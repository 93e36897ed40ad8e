"""The calls for programs without asyncio."""

import multiprocessing
import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime

import pytest

import tuplet.sync


def test_calls_work_without_asyncio(server, create_space):
    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        now = datetime.now(UTC)
        space.write(("sync", now))
        assert space.take_if_exists(("sync", datetime)) == ("sync", now)


def test_each_call_of_a_space_exists_without_asyncio():
    public = {name for name in dir(tuplet.Space) if not name.startswith("_")}
    assert public - set(dir(tuplet.sync.Space)) == set()


def test_a_position_continues_with_the_next_event_without_asyncio(server, create_space):
    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        events = space.notify()
        space.write_many([("paid", 1), ("paid", 2)])
        next(events)
        assert next(space.notify(start=events.position)).tuple == ("paid", 2)


def test_a_fork_loses_no_calls(server, create_space):
    name = create_space()

    def in_child():
        with pytest.raises(tuplet.TupletError, match="CLIENT_CLOSED"):
            space.count()
        with tuplet.sync.connect(server) as own:
            own.space(name).write(("child",))

    with tuplet.sync.connect(server) as client, ThreadPoolExecutor(4) as threads:
        space = client.space(name)
        writes = [threads.submit(space.write, ("forked", n)) for n in range(200)]
        for _ in range(8):
            child = multiprocessing.get_context("fork").Process(target=in_child)
            child.start()
            child.join()
            assert child.exitcode == 0
        for write in writes:
            write.result()


def test_functions_run_in_the_thread_of_their_caller(server, create_space):
    def handle(claim):
        is_same = claim.step("ask", lambda key: threading.get_ident()) == threading.get_ident()
        worker.close()
        return [("handled", is_same)]

    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        events = space.notify(("handled", bool))
        worker = space.worker(("job",), handle)
        space.write(("job",))
        worker.wait()
        assert next(events).tuple == ("handled", True)
        space.claim(("handled", bool)).complete(
            lambda tx: tx.write(("thread", threading.get_ident()))
        )
        claim = space.claim(("thread", int))
        assert claim.tuple[1] == threading.get_ident()
        claim.complete()
        assert space.count() == 0


def test_a_handler_can_fork(server, create_space):
    def handle(claim):
        child = multiprocessing.get_context("fork").Process(target=os._exit, args=[0])
        child.start()
        child.join(30)
        child.kill()
        return [("forked", child.exitcode, claim.failures)]

    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        space.write_many([("fork",)] * 40)
        with space.worker(("fork",), handle):
            assert [space.take(("forked", ...)) for _ in range(40)] == [("forked", 0, 0)] * 40


def test_a_child_that_closes_its_files_does_not_abort(server):
    def close_files():
        # `subprocess` does this too, but runs the program so soon that an abort is rare.
        os.closerange(3, 1_024)
        time.sleep(0.02)

    with tuplet.sync.connect(server) as client:
        for _ in range(30):
            client.space("default").count()
            subprocess.run(["true"], preexec_fn=close_files, check=True)


def test_the_error_for_a_wrong_url_does_not_show_its_password():
    with pytest.raises(ValueError, match=r"no user or password, got 'tuplet://\*\*@localhost'"):
        tuplet.sync.connect("tuplet://:secret@localhost")


def test_a_dataclass_names_a_tag_without_asyncio(server, create_space):
    @dataclass
    class Seat:
        id: int

    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        space.define(Seat, key="id", unique=True)
        space.put(Seat(1))
        assert space.get(Seat, 1) == Seat(1)
        assert space.transact(lambda tx: tx.get(Seat, 1)) == Seat(1)


def test_a_generator_of_results_runs_in_the_thread_of_its_caller(server, create_space):
    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        space.write(("job",))
        space.claim(("job",)).complete(("count", space.count()) for _ in range(1))
        assert space.take(("count", int)) == ("count", 1)


def test_closing_the_client_ends_a_waiting_read_with_an_error(server, create_space):
    client = tuplet.sync.connect(server)
    space = client.space(create_space())
    with ThreadPoolExecutor() as threads:
        reading = threads.submit(space.read, ("never",))
        space.read(("never",), wait=0.2)
        client.close()
        assert reading.exception().reason == "CLIENT_CLOSED"


def test_a_worker_that_outlives_the_main_thread_fails_no_job(server, create_space):
    name = create_space(max_errors=1)
    program = f"""
import threading, tuplet.sync
def run():
    threading.main_thread().join()
    with tuplet.sync.connect({server!r}) as client:
        client.space({name!r}).write(("job",))
        client.space({name!r}).worker(("job",), print).wait()
threading.Thread(target=run).start()
"""
    subprocess.run([sys.executable, "-c", program], timeout=30)
    with tuplet.sync.connect(server) as client:
        assert client.space(name).count(("job",), states=["dead"]) == 0
