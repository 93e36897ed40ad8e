/** The table of tuples with their states and failures. On a phone, each row is a card. */
import type { JSX } from 'preact';
import type { Miss, Order, ShownTuple, Table } from '../api.ts';
import { linkTo } from './page-address.ts';
import { Details, Fields, State, Time, useRows } from './parts.tsx';

/** How rows are selected. */
interface Choice {
  readonly isChosen: (tuple: ShownTuple) => boolean;
  readonly toggle: (tuples: readonly ShownTuple[], isOn: boolean) => void;
}

/** How a tag with named fields is shown. */
interface Columns {
  readonly table: Table;
  readonly order: Order;
  /** Returns the address of the list in another order, such as `-2`. */
  readonly link: (order: string) => string;
}

export function TupleTable({
  space,
  shown,
  columns,
  choice,
}: {
  readonly space: string;
  /** Tuples that miss a template show the reason instead of their details. */
  readonly shown: readonly (ShownTuple & Partial<Miss>)[];
  /** Undefined: all fields are in one column. */
  readonly columns?: Columns | undefined;
  /** Undefined: rows cannot be selected. */
  readonly choice?: Choice | undefined;
}): JSX.Element {
  return (
    <div class="table cards">
      <table>
        <thead>
          <tr>
            {choice && (
              <th class="choice">
                <label>
                  <input
                    type="checkbox"
                    data-key="a"
                    data-does="select all on this page"
                    checked={shown.every(choice.isChosen)}
                    onChange={({ currentTarget }) => choice.toggle(shown, currentTarget.checked)}
                  />
                  <span>Select all on this page</span>
                </label>
              </th>
            )}
            {columns ? <Heads {...columns} /> : <th scope="col">Tuple</th>}
            <th scope="col">State</th>
            <th scope="col">{shown[0]?.why === undefined ? 'Details' : 'Why it does not match'}</th>
            <th scope="col">Written</th>
          </tr>
        </thead>
        <tbody>
          {useRows(shown).map((tuple) => (
            <tr key={tuple.id} class={choice?.isChosen(tuple) ? 'chosen' : ''}>
              {choice && (
                <td class="choice">
                  <label>
                    <input
                      type="checkbox"
                      aria-label={`Select ${tuple.fields.join(',')}`}
                      checked={choice.isChosen(tuple)}
                      onChange={({ currentTarget }) =>
                        choice.toggle([tuple], currentTarget.checked)
                      }
                    />
                  </label>
                </td>
              )}
              <Cells
                tuple={tuple}
                table={columns?.table}
                link={linkTo('tuples', space, { template: tuple.template }, tuple.id)}
              />
              <td>
                <State state={tuple.state} />
              </td>
              <td class="details">{tuple.why ?? <Details tuple={tuple} />}</td>
              <td data-label="written">
                <Time ms={tuple.writtenMs} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** A click sorts by a column, and another one reverses the order. */
function Heads({ table, order, link }: Columns): JSX.Element {
  const heads = table.columns.map(({ name, type, isKey, isNumber }, at) => {
    const isSorted = typeof order === 'object' && order.field === at + 1;
    const direction = isSorted ? (order.descending ? 'descending' : 'ascending') : undefined;
    return (
      <th key={name} scope="col" class={isNumber ? 'field number' : 'field'} aria-sort={direction}>
        <a href={link(`${direction === 'ascending' ? '-' : ''}${at + 1}`)} title={type}>
          {name}
        </a>
        {isKey && <span class="key">key</span>}
      </th>
    );
  });
  return <>{heads}</>;
}

/** The fields of a tuple. `link` opens its page. */
function Cells({
  tuple: { fields, differs },
  table,
  link,
}: {
  readonly tuple: ShownTuple & Partial<Miss>;
  readonly table: Table | undefined;
  readonly link: string;
}): JSX.Element {
  if (table === undefined)
    return (
      <td class="tuple">
        <a data-row href={link}>
          <Fields fields={fields} differs={differs} />
        </a>
      </td>
    );
  const cells = table.columns.map(({ name, isNumber }, at) => {
    const text = fields[at + 1] ?? 'null';
    const value = <bdi class={text === 'null' ? 'hint' : ''}>{text}</bdi>;
    return (
      <td key={name} class={isNumber ? 'field number' : 'field'} data-label={name}>
        {at === 0 ? (
          <a data-row href={link}>
            {value}
          </a>
        ) : (
          value
        )}
      </td>
    );
  });
  return <>{cells}</>;
}
