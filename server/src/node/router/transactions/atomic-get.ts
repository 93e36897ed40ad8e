import type { CallId } from '../../../base/ids.ts';
import { isFailure } from '../failure.ts';
import { GetCall } from '../kinds/definition-calls.ts';
import type { OwnTakePorts } from '../kinds/sessionless-take.ts';
import { type Answer, commitOf, type GetRequest, type RequestedTransaction } from '../request.ts';
import type { RoutedSpace } from '../routing.ts';

/**
 * Reads several keys at one instant (protocol T8). One partition usually does that by itself. Otherwise the call is a
 * transaction without changes.
 */
export class AtomicGet extends GetCall {
  readonly #ports: OwnTakePorts;
  readonly #request: GetRequest;
  #isOver = false;

  constructor(
    ports: OwnTakePorts,
    number: CallId,
    space: RoutedSpace,
    keys: readonly Uint8Array[],
    request: GetRequest,
  ) {
    super(ports, number, space, keys);
    this.#ports = ports;
    this.#request = { ...request, space: { name: space.record.name } };
  }

  override start(): void {
    if (this.open.size === 1) super.start();
    else this.#transact();
  }

  override giveUp(): void {
    if (this.open.size > 0) super.giveUp();
    else
      this.end({
        reason: 'OVERLOADED',
        message: 'the keys could not be read at one instant in time',
        retryMs: 100,
      });
  }

  override abandon(): void {
    this.#isOver = true;
    super.abandon();
  }

  protected override end(answer: Answer): void {
    if (isConflict(answer)) this.#transact();
    else super.end(answer);
  }

  #transact(): void {
    this.open.clear();
    this.#run({ age: this.ports.ageOfNow(), conflicts: 0, changes: [], reads: [] });
  }

  #run(transaction: RequestedTransaction): void {
    const again = (): void => this.#run({ ...transaction, conflicts: transaction.conflicts + 1 });
    if (this.#isOver) return;
    this.#ports.begin(this.number, { ...this.#request, transaction }, (found) => {
      if (found.kind !== 'found') {
        super.end(found);
        return;
      }
      const { reads = [], ...answer } = found;
      this.#ports.begin(
        this.number,
        commitOf(this.#request.space, { ...transaction, reads }),
        (verdict) => {
          if (isConflict(verdict)) again();
          else super.end(isFailure(verdict) ? verdict : answer);
        },
      );
    });
  }
}

function isConflict(answer: Answer): boolean {
  return isFailure(answer) && answer.reason === 'CONFLICT';
}
