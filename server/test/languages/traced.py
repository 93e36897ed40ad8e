"""Workers that print their spans. Usage: traced.py URL [hang]"""

import asyncio
import json
import sys

import tuplet
import tuplet.sync
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor


def line_of(span):
    ids = {"trace": f"{span.context.trace_id:032x}", "id": f"{span.context.span_id:016x}"}
    if span.parent:
        ids["parent"] = f"{span.parent.span_id:016x}"
    links = [f"{link.context.span_id:016x}" for link in span.links]
    more = {"attributes": dict(span.attributes), "links": links, "events": len(span.events)}
    return json.dumps({"name": span.name, **ids, **more, "status": span.status.description}) + "\n"


provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(ConsoleSpanExporter(formatter=line_of)))
trace.set_tracer_provider(provider)
url, hangs = sys.argv[1], len(sys.argv) > 2


async def ship(claim):
    await claim.step("pack", lambda key: space.write(("label", "secret")))
    if hangs:
        await claim.step("hang", lambda key: print("hanging", flush=True) or asyncio.sleep(3600))
    return [("shipped", "secret")]


def mail(claim):
    if claim.failures == 0:
        raise tuplet.Failure("secret", retry_in=0)
    with tuplet.sync.connect(url) as client:
        claim.step("send", lambda key: client.space("default").write(("sent", "secret")))


async def main():
    global space
    async with tuplet.connect(url) as client:
        space = client.space("default")
        workers = [space.worker(("ship", str), ship)]
        if not hangs:
            workers.append(space.worker(("shipped", str), mail))
        await asyncio.gather(*workers)


asyncio.run(main())
