"""The Python client of Tuplet, a durable tuple space.

async with tuplet.open("./data") as space:
    await space.write(("order", 17, {"sku": "A"}))
    tag, number, order = await space.take(("order", int, dict))
"""

import os

# Without this, gRPC loses calls if the process forks. It reads the setting when it is imported.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "1")

from ._claim import Batch, Claim, Ending
from ._client import Client
from ._contract import TupletError
from ._failure import Failure
from ._grid import Page
from ._jobs import Attempt, FinishedJob, Schedule
from ._named import Where, where
from ._notify import Event, Reader, Subscription
from ._open import OpenSpace
from ._space import Space
from ._step_results import step_result
from ._stored_steps import Step, StepChanges
from ._transaction import Transaction
from ._values import Matcher, Timestamp, at_least, at_most, contains
from ._wait_queues import Waiter, WaitQueue, WaitQueues
from ._worker import Worker

connect = Client
# Not in `__all__`, because `import *` would hide Python's own `open`.
open = OpenSpace
# Tracebacks show the public names.
Claim.__module__ = Failure.__module__ = TupletError.__module__ = __name__

__all__ = [
    "Attempt",
    "Batch",
    "Claim",
    "Client",
    "Ending",
    "Event",
    "Failure",
    "FinishedJob",
    "Matcher",
    "OpenSpace",
    "Page",
    "Reader",
    "Schedule",
    "Space",
    "Step",
    "StepChanges",
    "Subscription",
    "Timestamp",
    "Transaction",
    "TupletError",
    "WaitQueue",
    "WaitQueues",
    "Waiter",
    "Where",
    "Worker",
    "at_least",
    "at_most",
    "connect",
    "contains",
    "step_result",
    "where",
]
