"""The driver of the Python SDK. See client/conformance/README.md."""

import asyncio
import json
import os
import re
import sys
import time
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import tuplet
import tuplet.testing

# These arguments have the same names in the SDK, in snake case and in seconds.
OPTIONS = """sessionLeaseMs maxErrors maxTuples delayMs leaseMs timeoutMs waitMs claimTimeoutMs retry
    concurrency maxCrashes deadlineMs batch batchWaitMs offlineTimeoutMs retryInMs limit
    spread min maxDelayMs orderBy descending cursor wait stepChanges keepLease""".split()

# What each command has created, and its task.
objects, tasks = {}, {}
# The commands of each run.
runs = []


class Command(dict):
    __getattr__ = dict.get

    @property
    def options(self):
        options = {}
        for key in OPTIONS:
            if (value := self.get(key)) is not None:
                name = re.sub("([A-Z])", r"_\1", key.removesuffix("Ms")).lower()
                options[name] = value / 1000 if key.endswith("Ms") else value
        if self.until is not None:
            options["until"] = datetime.fromtimestamp(self.until / 1000, UTC)
        return options

    @property
    def template(self):
        return self.tupleId or template_of(self["template"])


def template_of(fields):
    return [matcher_of(field) for field in fields]


def matcher_of(field):
    if str(field).startswith(">="):
        return tuplet.at_least(int(field[2:]))
    return {"?": Any, "...": ...}.get(field, field)


def emit(**message):
    print(json.dumps(message, default=str), flush=True)


async def start_server(c, _):
    stack = ExitStack()
    objects[c.id] = SimpleNamespace(close=lambda: asyncio.to_thread(stack.close))
    return await asyncio.to_thread(stack.enter_context, tuplet.testing.server())


async def connect(c, _):
    client = await tuplet.connect(c.url, **c.options)
    space = client.space(c.space)
    objects[c.id] = SimpleNamespace(admin=client.admin, space=space, close=client.close)


async def abort(c, _):
    tasks[c.on].cancel()


async def block(c, _):
    time.sleep(c.ms / 1000)


def define(c, on):
    options = json.loads(json.dumps(c.definition).replace("perKey", "per_key"))
    return on.space.define(c.tags, **options)


def delete(c, on):
    if c.tag:
        return on.space.delete(c.tag, c.key)
    return on.space.delete(id=c.tupleId) if c.tupleId else on.space.delete(c.template)


async def idempotency_key(_, claim):
    return claim.idempotency_key


async def definitions(_, on):
    return [
        {"tags": one["tags"], "version": one["version"]} for one in await on.space.definitions()
    ]


async def read_page(c, on):
    return (await on.space.read_page(c.template, **c.options))._asdict()


async def history(c, on):
    jobs = await on.space.jobs.history(c.template)
    return [{"tuple": job.tuple, "outcome": job.outcome} for job in jobs]


def transaction(c):
    return lambda tx: serve([], tx, event="transaction", of=c.id)


def change(call):
    """The changes of a transaction are not async."""

    async def operation(c, tx):
        call(c, tx)

    return operation


async def names(group):
    return [each.name for each in await group.list()]


async def notify(c, on):
    async def forward(events):
        with suppress(tuplet.TupletError):
            async for event in events:
                emit(event="notified", of=c.id, kind=event.kind, tuple=event.tuple)

    objects[c.id] = asyncio.create_task(forward(await on.space.notify(c.template)))


async def claim(c, on):
    claimed = objects[c.id] = await on.space.claim(c.template, **c.options)
    return claimed and claimed.tuple


async def worker(c, on):
    async def handle(work):
        if not c.batch:
            return await serve([work], event="handler", of=c.id)
        outcomes = await serve(work, event="handler", of=c.id)
        return outcomes and [Exception(one) if isinstance(one, str) else one for one in outcomes]

    async def on_dead(claim):
        return await serve([claim], event="dead", of=c.id, reason=claim.ending.reason)

    def on_failure(error, _):
        emit(event="failure", of=c.id, message=str(error))

    listeners = {"on_dead": on_dead if c.onDead else None, "on_failure": on_failure}
    objects[c.id] = on.space.worker(c.template, handle, **listeners, **c.options)


def step(c, claim):
    return claim.step(c.name, lambda key: serve([claim], event="step", of=c.id, key=key))


async def sleep(c, claim):
    await claim.sleep(c.name, c.ms and c.ms / 1000, **c.options)


OPERATIONS = {
    "startServer": start_server,
    "connect": connect,
    "close": lambda c, on: on.close(),
    "abort": abort,
    "createSpace": lambda c, on: on.admin.create_space(c.name, **c.options),
    "dropSpace": lambda c, on: on.admin.drop_space(c.name),
    "write": lambda c, on: on.space.write(c.tuple, **c.options),
    "writeMany": lambda c, on: on.space.write_many(c.tuples),
    "read": lambda c, on: on.space.read(c.template, **c.options),
    "take": lambda c, on: on.space.take(c.template, **c.options),
    "readIfExists": lambda c, on: on.space.read_if_exists(c.template, **c.options),
    "takeIfExists": lambda c, on: on.space.take_if_exists(c.template, **c.options),
    "readMany": lambda c, on: on.space.read_many(c.template, **c.options),
    "readPage": read_page,
    "sum": lambda c, on: on.space.sum(c.template, c.field),
    "min": lambda c, on: on.space.min(c.template, c.field),
    "max": lambda c, on: on.space.max(c.template, c.field),
    "define": define,
    "definitions": definitions,
    "put": lambda c, on: on.space.put(c.tuple, **c.options),
    "get": lambda c, on: on.space.get(c.tag, c.key),
    "getMany": lambda c, on: on.space.get_many(c.tag, c["keys"]),
    "delete": delete,
    "update": lambda c, on: on.space.update(c.template, {c.field: c.value}, **c.options),
    "increment": lambda c, on: on.space.increment(c.template, c.field, c.delta, **c.options),
    "count": lambda c, on: on.space.count(c.template),
    "cancel": lambda c, on: on.space.cancel(c.template, reason=c.reason),
    "jobs.redrive": lambda c, on: on.space.jobs.redrive(c.template),
    "jobs.history": history,
    "transact": lambda c, on: on.space.transact(transaction(c), **c.options),
    "tx.get": lambda c, tx: tx.get(c.tag, c.key),
    "tx.getMany": lambda c, tx: tx.get_many(c.tag, c["keys"]),
    "tx.read": lambda c, tx: tx.read(c.template, **c.options),
    "tx.readIfExists": lambda c, tx: tx.read_if_exists(c.template, **c.options),
    "tx.readMany": lambda c, tx: tx.read_many(c.template, **c.options),
    "tx.count": lambda c, tx: tx.count(c.template),
    "tx.sum": lambda c, tx: tx.sum(c.template, c.field),
    "tx.min": lambda c, tx: tx.min(c.template, c.field),
    "tx.max": lambda c, tx: tx.max(c.template, c.field),
    "tx.take": lambda c, tx: tx.take(c.template, **c.options),
    "tx.takeIfExists": lambda c, tx: tx.take_if_exists(c.template, **c.options),
    "tx.takeMany": lambda c, tx: tx.take_many(c.template, **c.options),
    "tx.retry": lambda c, tx: tx.retry(),
    "tx.write": change(lambda c, tx: tx.write(c.tuple, **c.options)),
    "tx.writeMany": change(lambda c, tx: tx.write_many(c.tuples)),
    "tx.put": change(lambda c, tx: tx.put(c.tuple, **c.options)),
    "tx.delete": change(lambda c, tx: tx.delete(c.tag, c.key)),
    "tx.update": change(lambda c, tx: tx.update(c.template, {c.field: c.value})),
    "tx.cancel": lambda c, tx: tx.cancel(c.template, reason=c.reason),
    "tx.increment": change(lambda c, tx: tx.increment(c.template, c.field, c.delta, **c.options)),
    "tx.complete": change(lambda c, tx: tx.complete(objects[c.claim])),
    "schedules.set": lambda c, on: on.space.schedules.set(
        c.name, c.cron or c.everyMs / 1000, c.tuple
    ),
    "schedules.list": lambda c, on: names(on.space.schedules),
    "schedules.delete": lambda c, on: on.space.schedules.delete(c.name),
    "readers.create": lambda c, on: on.space.readers.create(c.name, c.template, kinds=c.kinds),
    "readers.list": lambda c, on: names(on.space.readers),
    "readers.delete": lambda c, on: on.space.readers.delete(c.name),
    "notify": notify,
    "claim": claim,
    "worker": worker,
    "done": lambda c, worker: worker,
    "claim.complete": lambda c, claim: claim.complete(
        transaction(c) if c.results is None else c.results
    ),
    "claim.fail": lambda c, claim: claim.fail(c.reason, **c.options),
    "claim.release": lambda c, claim: claim.release(),
    "claim.transact": lambda c, claim: claim.transact(c.name, transaction(c)),
    "claim.idempotencyKey": idempotency_key,
    "claim.extend": lambda c, claim: claim.extend(c.ms / 1000),
    "claim.step": step,
    "claim.sleep": sleep,
    "claim.snooze": lambda c, claim: claim.snooze(c.ms / 1000),
    "claim.waitFor": lambda c, claim: claim.wait_for(c.name, c.template, **c.options),
    "block": block,
    "pause": lambda c, _: asyncio.sleep(c.ms / 1000),
}


async def serve(claims, tx=None, **event):
    """A run: prints its event, and executes its commands."""
    run, commands = len(runs), asyncio.Queue()
    runs.append(commands)
    jobs = [{"tuple": one.tuple, "errors": one.errors, "crashes": one.crashes} for one in claims]
    emit(**event, run=run, jobs=jobs)
    while True:
        try:
            c = await commands.get()
        except asyncio.CancelledError:
            emit(event="interrupted", run=run)
            continue
        if c.op == "return":
            return c.value
        if c.op == "throw":
            raise tuplet.Failure(c.message, **c.options) if c.options else Exception(c.message)
        await execute(c, tx or claims[0])


async def execute(c, own=None):
    try:
        emit(id=c.id, value=await OPERATIONS[c.op](c, objects.get(c.on, own)))
    except BaseException as error:
        details = {name: getattr(error, name, None) for name in ("reason", "condition")}
        emit(id=c.id, error={**details, "message": repr(error)})
        if own and not (c.catch and isinstance(error, Exception)):
            raise


async def main():
    while line := await asyncio.to_thread(sys.stdin.readline):
        c = Command(json.loads(line))
        if c.run is None:
            tasks[c.id] = asyncio.create_task(execute(c))
        else:
            runs[c.run].put_nowait(c)
    os._exit(0)  # Runs ignore the cancellation with which asyncio would end them.


asyncio.run(main())
