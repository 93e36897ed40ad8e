"""Squares numbers until it is killed. Usage: worker.py URL [JOBS]

With JOBS, first writes that many jobs while it works. Otherwise its first attempt at the number 1
lasts until the claim is lost.
"""

import asyncio
import sys
import time

import tuplet

url, jobs = sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 0


def square(claim):
    tag, n = claim.tuple
    print(f"squaring {n}", flush=True)
    if n == 0:
        claim.step("print", lambda key: print(key, flush=True))
    while not jobs and n == 1 and claim.failures == 0 and claim.lost is None:
        time.sleep(0.05)
    return [("squared", n, n * n)]


async def main():
    async with tuplet.connect(url, session_lease=3) as client:
        space = client.space("default")
        worker = space.worker(("square", int), square)
        for n in range(jobs):
            await space.write(("square", n + 1))
        await worker


asyncio.run(main())
