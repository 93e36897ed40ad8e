/** Asks the partitions that can know the answer to a question about wait queues. */
import { unreachable } from '../../../../base/assert.ts';
import type { CallId, PartitionId, SpaceId } from '../../../../base/ids.ts';
import { relaxed } from '../../../../core/partition-leader/inspection/shared-things.ts';
import { type Failure, isFailure } from '../../../../schema/failure.ts';
import type {
  FromLeader,
  Inspected,
  Question,
  ToLeader,
} from '../../../../schema/gen/coordination.ts';
import type { Call, CallPorts } from '../requests/call.ts';
import type { Answer } from '../requests/request.ts';
import type { RoutedSpace } from '../routing/routing.ts';
import { SearchCall } from './search-call.ts';

export function inspectCall(
  ports: CallPorts,
  number: CallId,
  space: RoutedSpace,
  question: Question,
): Call | Failure {
  const partitions = partitionsFor(space, question);
  if (isFailure(partitions)) return partitions;
  return new InspectCall(ports, number, partitions, { space: space.id, question });
}

function partitionsFor(space: RoutedSpace, question: Question): readonly PartitionId[] | Failure {
  switch (question.kind) {
    case 'waiters':
    case 'supply': {
      if (question.template === undefined) return space.everywhere();
      // The nearest tuple has another key, and so can be in any partition of its tag.
      const target = space.target(
        relaxed(question.template, (_, field) => field > 0),
        'template',
      );
      return isFailure(target) ? target : target.partitions;
    }
    case 'jobs': {
      const holders = new Set(question.ids.flatMap((id) => space.lineage.holdersOfTuple(id) ?? []));
      return holders.size > 0 ? [...holders] : space.everywhere();
    }
    default:
      return unreachable(question);
  }
}

interface Query {
  readonly space: SpaceId;
  readonly question: Question;
}

class InspectCall extends SearchCall {
  readonly query: Query;
  readonly #byPartition = new Map<PartitionId, Inspected>();

  constructor(ports: CallPorts, number: CallId, partitions: readonly PartitionId[], query: Query) {
    super(ports, number, partitions);
    this.query = query;
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'inspect', call, ...this.query };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind !== 'inspected') return undefined;
    this.#byPartition.set(message.partition, message);
    return { kind: 'inspected', byPartition: this.#byPartition };
  }
}
