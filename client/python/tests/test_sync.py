"""The calls for programs without asyncio."""

import multiprocessing
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone

import pytest

import tuplet.sync


def test_calls_work_without_asyncio(server, create_space):
    with tuplet.sync.connect(server) as client:
        space = client.space(create_space())
        now = datetime.now(timezone.utc)
        space.write(("sync", now))
        assert space.take(("sync", datetime), wait=0) == ("sync", now)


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
