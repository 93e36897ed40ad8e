"""What happens to a taken tuple if its program ends without `close`."""

import pytest

import tuplet.sync

START = """
import asyncio, multiprocessing, signal, sys, threading, time, tuplet, tuplet.sync
from tuplet._session import Session
url, name = sys.argv[1:]

# The receipt is still unsent when the program ends.
send = Session._send
async def send_late(*args):
    await asyncio.sleep(0.2)
    await send(*args)
    print("confirmed", flush=True)
Session._send = send_late

def take():
    tuplet.sync.connect(url).space(name).take(("voucher",))

def refuse(_):
    raise RuntimeError("as in Python 3.12: can't create new thread at interpreter shutdown")

async def take_async():
    await (await tuplet.connect(url)).space(name).take(("voucher",))
"""


@pytest.fixture
def left_after(server, create_space, python):
    """Writes a tuple and runs a program. Returns its output, and how many tuples are left."""

    def run(program, states):
        name = create_space()
        with tuplet.sync.connect(server) as client:
            client.space(name).write(("voucher",))
            output = python("-c", START + program, server, name).stdout.read()
            return output, client.space(name).count(states=states)

    return run


@pytest.mark.parametrize(
    "program",
    [
        "take()",
        "take(); sys.exit(3)",
        "take(); raise ValueError",
        "take(); signal.raise_signal(signal.SIGINT)",
        "asyncio.run(take_async())",
        "take(); threading.Thread.start = refuse",
        "multiprocessing.get_context('fork').Process(target=take).start()",
    ],
)
def test_a_taken_tuple_stays_gone(left_after, program):
    assert left_after(program, ["ready", "handed"]) == ("confirmed\n", 0)


def test_a_blocking_take_that_is_interrupted_after_its_answer_loses_no_tuple(left_after):
    program = """
from concurrent.futures import Future
result = Future.result
def interrupted(future, *args):
    if result(future, *args) == ("voucher",) and threading.current_thread().name == "MainThread":
        raise KeyboardInterrupt
    return result(future, *args)
Future.result = interrupted
take()
"""
    assert left_after(program, ["ready"]) == ("confirmed\n", 1)


def test_a_server_that_does_not_answer_does_not_keep_a_program_from_ending(left_after):
    program = "Session._send = lambda *_: asyncio.Event().wait(); take()"
    assert left_after(program, ["ready", "handed"]) == ("", 1)
