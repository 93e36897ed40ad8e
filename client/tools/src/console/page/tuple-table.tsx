/** The table of tuples with their states and failures. On a phone, each row is a card. */
import type { JSX } from 'preact';
import type { Miss, ShownTuple } from '../api.ts';
import { Details, Fields, State, Time, useRows } from './parts.tsx';
import { linkTo } from './place.ts';

/** How rows are selected. */
interface Choice {
  readonly isChosen: (tuple: ShownTuple) => boolean;
  readonly toggle: (tuples: readonly ShownTuple[], isOn: boolean) => void;
}

export function TupleTable({
  space,
  shown,
  choice,
}: {
  readonly space: string;
  /** Tuples that miss a template show the reason instead of their details. */
  readonly shown: readonly (ShownTuple & Partial<Miss>)[];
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
            <th scope="col">Tuple</th>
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
              <td class="tuple">
                <a data-row href={linkTo('tuples', space, { template: tuple.template }, tuple.id)}>
                  <Fields fields={tuple.fields} differs={tuple.differs} />
                </a>
              </td>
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
