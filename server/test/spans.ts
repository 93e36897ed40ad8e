/** Records spans with OpenTelemetry's SDK for Node.js, and shows them as trees. */
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  type ReadableSpan,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-node';

/** A span that a program has exported. */
export interface Exported {
  readonly name: string;
  readonly trace: string;
  readonly id: string;
  readonly parent: string | undefined;
  readonly attributes: Readonly<Record<string, unknown>>;
  /** The ids of the linked spans. */
  readonly links: readonly string[];
}

/** Sets up the SDK for this process. Returns a function that lists the spans that have ended. */
export function recordSpans(): () => Exported[] {
  const exporter = new InMemorySpanExporter();
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
  return () => exporter.getFinishedSpans().map(exported);
}

/** Converts a span of the SDK. */
export function exported(span: ReadableSpan): Exported {
  const { name, attributes, parentSpanContext, links } = span;
  const { traceId: trace, spanId: id } = span.spanContext();
  const linked = links.map(({ context }) => context.spanId);
  return { name, trace, id, parent: parentSpanContext?.spanId, attributes, links: linked };
}

/** One line for each span, below its parent. Spans without an exported parent are not indented. */
export function treeOf(spans: readonly Exported[]): string[] {
  const isParent = (span: Exported, child: Exported): boolean =>
    span.id === child.parent && span.trace === child.trace;
  const sorted = (some: readonly Exported[]): string[] =>
    some
      .map(linesOf)
      .sort(([a = ''], [b = '']) => (a < b ? -1 : Number(a > b)))
      .flat();
  const linesOf = (span: Exported): string[] => {
    const info = ['tuplet.errors', 'tuplet.crashes', 'error.type']
      .filter((key) => span.attributes[key])
      .map((key) => ` ${key}=${span.attributes[key]}`);
    const children = sorted(spans.filter((child) => isParent(span, child)));
    return [span.name + info.join(''), ...children.map((line) => `  ${line}`)];
  };
  return sorted(spans.filter((child) => !spans.some((span) => isParent(span, child))));
}
