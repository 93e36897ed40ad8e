"""Sends 64 calls at once: see bursts.ts. Usage: bursts.py URL"""

import asyncio
import sys

import tuplet

NUMBERS = range(64)


async def main():
    async with tuplet.open(sys.argv[1]) as space:
        await space.define("counter", key=1, unique=True)
        first = ("counter", 0, int)

        def order(tx):
            tx.increment(first, 2, 1)
            tx.write(("order",))

        calls = {
            "write": lambda n: space.write(("job", n)),
            "take": lambda n: space.take(("job", n)),
            "put": lambda n: space.put(("counter", n, 0)),
            "increment": lambda _: space.increment(first, 2, 1),
            "commit": lambda _: space.transact(order),
            "step": lambda n: claims[n].transact("ship", lambda tx: tx.write(("ship", n))),
        }
        while verb := (await asyncio.to_thread(sys.stdin.readline)).strip():
            if verb == "step":
                claims = await space.claim_many(("order",), min=len(NUMBERS))
            print("ready", flush=True)
            await asyncio.to_thread(sys.stdin.readline)
            await asyncio.gather(*map(calls[verb], NUMBERS))
            print("done", flush=True)


asyncio.run(main())
