"""The transport and the result backend for Celery."""

import itertools
import os
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from unittest import mock

import celery
import kombu
import pytest
from celery import Celery, chord, group
from celery.app.task import Context
from celery.exceptions import ChordError
from celery.worker.consumer.mingle import Mingle
from kombu.exceptions import ConnectionError, EncodeError, OperationalError
from support import examples

import tuplet.sync
from tuplet._space import Space
from tuplet._values import template_of
from tuplet.celery import _chord, _link, _pieces

WAIT = 120
# Over 3 MB, and no two of its pieces are equal.
LARGE = "".join(map(str, range(550_000)))


@pytest.fixture(scope="module")
def url(server, create_space):
    return f"{server}/{create_space()}"


@pytest.fixture(scope="module")
def app(url):
    return Celery(broker=url, backend=url)


@pytest.fixture(scope="module")
def backend(app):
    return app.backend


@pytest.fixture(scope="module")
def link(url):
    return _link.link_to(url)


@pytest.fixture(scope="module")
def space(server, link):
    """The space of the app, without asyncio."""
    with tuplet.sync.connect(server) as client:
        yield client.space(link.hasty.name)


@pytest.fixture
def name():
    """A new name, with characters that need escaping."""
    return f"{uuid.uuid4()} ü/*#"


@pytest.fixture
def queue(name):
    return name


@pytest.fixture
def task_id(name):
    return name


@pytest.fixture
def low_limit():
    with mock.patch.object(_pieces, "_BYTES_MAX", 1_050_000):
        yield


def count_pieces(space, owner):
    return space.count(("celery/piece", owner, ...))


@contextmanager
def opened(url, queue):
    with kombu.Connection(url) as connection, connection.SimpleQueue(queue) as simple:
        yield simple


def start_chord(app, queue, size):
    """Returns the result of the callback, and the requests of the tasks of the header."""
    header = [app.signature("part", queue=f"{queue}-header") for _ in range(size)]
    result = chord(header, app=app)(app.signature("callback", queue=queue))
    with opened(app.conf.broker_url, f"{queue}-header") as simple:
        messages = [simple.get(timeout=WAIT) for _ in header]
        for message in messages:
            message.ack()
    return result, [Context({**each.headers, **each.payload[2]}) for each in messages]


def callbacks(url, queue):
    """The arguments of all callbacks that were sent."""
    with opened(url, queue) as simple:
        return [simple.get_nowait().payload[0][0] for _ in range(simple.qsize())]


def stored(link, queue, state):
    read = link.hasty._call("Read", wait=WAIT, template=template_of((queue, ...)), states=[state])
    return link.wait(read).found


class Killed(BaseException):
    pass


@contextmanager
def killed_after(count):
    """Lets only this many calls reach the server."""
    calls, call = itertools.count(), Space._call

    async def dying(*args, **kwargs):
        if next(calls) >= count:
            raise Killed
        return await call(*args, **kwargs)

    with mock.patch.object(Space, "_call", dying), mock.patch.object(_chord, "_CLAIM_SECONDS", 0.2):
        yield


def test_a_chord_has_one_callback_wherever_its_last_task_dies(url, app, backend, space, name):
    for count in itertools.count():
        queue, has_ended = f"{name}-{count}", False
        _, (first, last) = start_chord(app, queue, 2)
        backend.mark_as_done(first.id, 1, first)
        with suppress(Killed), killed_after(count):
            backend.mark_as_done(last.id, 2, last)
            has_ended = True
        # After the loss of a pool process, Celery 5.7 asks in this way whether the task is done.
        if celery.VERSION >= (5, 7):
            meta = backend._ensure_retryable(backend._get_task_meta_for, last.id, max_retries=3)
            assert meta["status"] != "SUCCESS" or space.count((queue, ...)) == 1, count
        backend.mark_as_done(last.id, 2, last)
        assert callbacks(url, queue) == [[1, 2]], count
        assert space.count(("celery/chord", backend.get_key_for_group(last.group), ...)) == 1
        if has_ended:
            break
    assert count > 8


def test_tasks_that_return_twice_and_at_once_start_one_callback(url, app, queue):
    result, requests = start_chord(app, queue, 4)
    twice = [each for each in requests for _ in "12"]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda r: app.backend.mark_as_done(r.id, r.group_index, r), twice[::-1]))
    assert callbacks(url, queue) == [[0, 1, 2, 3]]
    assert result.state == "PENDING"


def test_a_chord_waits_for_added_tasks_and_needs_no_stored_results(url, app, backend, queue):
    _, (first,) = start_chord(app, queue, 1)
    added = Context({"id": "added", "group": first.group, "chord": first.chord})
    backend.add_to_chord(first.group, added)
    backend.mark_as_done(first.id, 1, first, store_result=False)
    assert callbacks(url, queue) == []
    backend.mark_as_done(added.id, 2, added, store_result=False)
    assert callbacks(url, queue) == [[1, 2]]


@pytest.mark.parametrize("values", [[f"{n:10000}" for n in range(100)], [LARGE, 1]], ids=len)
def test_the_results_of_a_chord_can_be_larger_than_a_tuple(url, app, backend, space, queue, values):
    _, requests = start_chord(app, queue, len(values))
    for each in requests:
        backend.mark_as_done(each.id, values[each.group_index], each)
    assert callbacks(url, queue) == [values]
    assert count_pieces(space, backend.get_key_for_group(requests[0].group)) == 0


def test_the_header_of_a_chord_can_be_larger_than_a_tuple(url, app, backend, space, queue):
    _, (only,) = start_chord(app, queue, 1)
    space.take(("celery/chord", backend.get_key_for_group(only.group), "header", None))
    inner = app.GroupResult("inner", [app.AsyncResult(only.id)] * 30_000)
    backend.apply_chord((only.group, [inner]), None)
    backend.mark_as_done(only.id, 1, only)
    assert callbacks(url, queue) == [[[1] * 30_000]]


def test_a_large_message_keeps_its_pieces_until_it_is_acknowledged_or_purged(url, space, queue):
    with opened(url, queue) as simple:
        simple.put(LARGE)
        count = count_pieces(space, queue)
        simple.get_nowait().requeue()
        message = simple.get_nowait()
        assert message.payload == LARGE
        simple.put(LARGE)
        assert simple.qsize() == simple.queue.purge() == 1
        assert count_pieces(space, queue) == count > 0
        message.ack()
        while count_pieces(space, queue):
            time.sleep(0.01)


def test_a_message_without_its_pieces_is_dead(url, space, queue):
    with opened(url, queue) as simple:
        simple.put(LARGE)
        simple.put(2)
        space.take(("celery/piece", queue, ...))
        assert simple.get_nowait().payload == 2
        assert space.read((queue, ...), states=["dead"], wait=WAIT)


def test_a_message_that_does_not_fit_into_the_space_leaves_no_pieces(server, create_space, queue):
    url = f"{server}/{create_space(max_bytes=2_500_000)}"
    with opened(url, queue) as simple, pytest.raises(OperationalError, match="SPACE_FULL"):
        simple.put(LARGE)
    link = _link.link_to(url)
    assert link.wait(link.space.count(("celery/piece", ...))) == 0


@pytest.mark.parametrize("serializer", ["json", "pickle"])
def test_a_large_result_keeps_only_its_own_pieces(url, space, task_id, serializer):
    options = {"result_serializer": serializer, "result_accept_content": [serializer]}
    app = Celery(backend=url, set_as_current=False, changes=options)
    key = app.backend.get_key_for_task(task_id)
    app.backend.store_result(task_id, LARGE, "PROGRESS")
    count = count_pieces(space, key)
    assert app.AsyncResult(task_id).info == LARGE
    app.backend.mark_as_done(task_id, LARGE[::-1])
    app.backend.mark_as_done(task_id, LARGE)
    assert app.AsyncResult(task_id).get(timeout=WAIT) == LARGE[::-1]
    assert count_pieces(space, key) == count > 0
    app.AsyncResult(task_id).forget()
    assert count_pieces(space, key) == 0


@pytest.mark.usefixtures("low_limit")
def test_a_chord_fails_if_a_task_fails_or_the_callback_is_too_large(url, app, backend, queue):
    result, (only,) = start_chord(app, queue, 1)
    fail = partial(backend.mark_as_failure, only.id, KeyError("lost"), request=only)
    with pytest.raises(KeyError, match="lost"):
        result.get(timeout=WAIT, on_interval=fail, interval=0.01)
    with pytest.raises(ChordError, match=f"{only.id} raised KeyError"):
        app.AsyncResult(result.id).get(timeout=WAIT)
    result, requests = start_chord(app, queue, 2)
    for each in requests:
        backend.mark_as_done(each.id, "x" * 600_000, each)
    with pytest.raises(ChordError, match="TUPLE_TOO_LARGE"):
        result.get(timeout=WAIT)
    assert callbacks(url, queue) == []


@pytest.mark.usefixtures("low_limit")
def test_a_result_or_an_exception_that_is_too_large_is_a_failure(app, backend, task_id):
    with pytest.raises(EncodeError, match="TUPLE_TOO_LARGE"):
        backend.mark_as_done(task_id, "x" * 1_100_000)
    backend.mark_as_failure(task_id, KeyError("x" * 1_100_000))
    with pytest.raises(EncodeError, match="TUPLE_TOO_LARGE"):
        app.AsyncResult(task_id).get(timeout=WAIT)


def test_a_group_reports_a_failure_before_earlier_tasks_have_ended(app, backend, queue):
    result = group(app.signature("part", queue=queue) for _ in "12")()
    backend.mark_as_failure(result[1].id, KeyError("second"))
    with pytest.raises(KeyError, match="second"):
        result.get(timeout=WAIT)


def test_a_group_reports_the_failure_of_the_task_before_it(app, backend, queue):
    task = app.signature("part", queue=queue)
    result = (task.clone() | group(task.clone(), task.clone()))()
    backend.mark_as_failure(result.parent.id, KeyError("before"))
    with pytest.raises(KeyError, match="before"):
        result.get(timeout=WAIT, interval=0.01)


def test_get_reports_progress_and_forget_removes_a_result(app, backend, task_id):
    states = []

    def on_message(meta):
        states.append(meta["status"])
        backend.mark_as_done(task_id, 7)

    backend.store_result(task_id, {}, "PROGRESS")
    assert app.AsyncResult(task_id).get(timeout=WAIT, on_message=on_message) == 7
    assert states == ["PROGRESS", "SUCCESS"]
    backend.mark_as_started(task_id)
    assert app.AsyncResult(task_id).state == "SUCCESS"
    app.AsyncResult(task_id).forget()
    assert app.AsyncResult(task_id).state == "PENDING"


def test_a_result_is_stored_after_an_outage(app, backend, task_id):
    errors, call = [tuplet.TupletError("DEADLINE", "gave up")], Space._call

    async def failing(self, method, **kwargs):
        if method == "WriteIfAbsent" and errors:
            raise errors.pop()
        return await call(self, method, **kwargs)

    with mock.patch.object(Space, "_call", failing), mock.patch.object(_link, "RETRY_SECONDS", 0):
        backend.mark_as_done(task_id, 7)
    assert not errors and app.AsyncResult(task_id).result == 7


def test_a_task_waits_for_its_eta_in_the_space_and_does_not_vanish_when_it_expires(
    app, link, queue
):
    app.send_task("later", queue=queue, countdown=3_600, expires=7_200)
    task = stored(link, queue, "TUPLE_STATE_DELAYED")
    assert 3_400 < task.job.due.ToSeconds() - time.time() <= 3_600 + WAIT
    assert not task.HasField("lease_end")


def test_messages_come_by_priority_and_rejected_or_invalid_ones_are_dead(url, space, link, queue):
    space.write((queue, 7, "", "", "no JSON"))
    with opened(url, queue) as simple:
        for priority in (1, 5):
            simple.put(priority, priority=priority)
        simple.get_nowait().requeue()
        message = simple.get_nowait()
        assert message.payload == 5 and message.delivery_info["redelivered"]
        message.reject()
        assert space.read((queue, 5, ...), states=["dead"], wait=WAIT)
        assert space.read((queue, 7, ...), states=["dead"], wait=WAIT)
        assert simple.get_nowait().payload == 1
    assert stored(link, queue, "TUPLE_STATE_READY").failures == 0


def test_a_purge_removes_delayed_messages_but_not_claimed_ones(url, space, queue):
    with opened(url, queue) as simple:
        simple.put(1)
        simple.get(timeout=WAIT)
        simple.consumer.cancel()
        space.write((queue, 0, "", "", "{}"), delay=3_600)
        space.write((queue, 0, "", "", "{}"), delay=3_600)
        assert simple.queue.purge() == 2
        assert space.count((queue, ...)) == 1


def test_a_claim_has_no_timeout_and_the_loss_of_its_session_breaks_the_connection(url, link, queue):
    with opened(url, queue) as simple:
        simple.put(1)
        simple.get(timeout=WAIT)
        job = stored(link, queue, "TUPLE_STATE_CLAIMED").job
        assert not job.HasField("due")
        link.wait(link.client._call("CloseSession", session_id=job.session_id))
        with pytest.raises(ConnectionError, match="claim_timeout"):
            simple.get(timeout=WAIT)


def test_a_temporary_queue_can_be_bound_again_and_keeps_its_tasks(url, space, link, name):
    queue = kombu.Queue(name, kombu.Exchange(name, "fanout"), auto_delete=True)
    with kombu.Connection(url) as connection:
        with connection.channel() as channel:
            queue(channel).declare()
        while space.count(("celery/binding", name, ...)):
            time.sleep(0.01)
        queue(connection.default_channel).declare()
        connection.Producer().publish(1, exchange=queue.exchange, headers={"task": "broadcast"})
        assert stored(link, name, "TUPLE_STATE_READY").lease_end.ToSeconds() > time.time() + 3_600


def test_workers_with_the_same_name_get_each_command_but_none_from_before(url, link, name):
    exchange = kombu.Exchange(name, "fanout")
    pidbox = kombu.Queue(f"{name}.pidbox", exchange, auto_delete=True)
    with kombu.Connection(url) as first, kombu.Connection(url) as second:
        old = first.SimpleQueue(pidbox)
        first.Producer().publish("early", exchange=exchange)
        new = second.SimpleQueue(pidbox)
        first.Producer().publish("late", exchange=exchange)
        # A busy worker can need longer than `claim_timeout`.
        waiting = stored(link, first.transport.stored_names[pidbox.name], "TUPLE_STATE_READY")
        assert waiting.lease_end.ToSeconds() > time.time() + 3_600
        assert [old.get(timeout=WAIT).payload for _ in "12"] == ["early", "late"]
        assert new.get(timeout=WAIT).payload == "late"


def test_the_queue_for_replies_is_unbound_after_a_command(app, space):
    app.control.ping(timeout=0.01)
    while space.count(("celery/binding", "reply.celery.pidbox", ...)):
        time.sleep(0.01)


def test_bindings_return_if_the_servers_have_lost_them(url, space, name):
    exchange = kombu.Exchange(name, "topic")
    with kombu.Connection(url, transport_options={"claim_timeout": "1"}) as connection:
        for is_temporary in False, True:
            queue = kombu.Queue(f"{name}{is_temporary}", exchange, "#", auto_delete=is_temporary)
            queue(connection.default_channel).declare()
        assert space.cancel(("celery/binding", name, ...)) == 2
        while space.count(("celery/binding", name, ...)) < 2:
            time.sleep(0.01)


def test_the_backlog_of_a_queue_does_not_hold_up_another_one(url, name):
    with kombu.Connection(url) as connection:
        channel, got = connection.default_channel, []
        for queue in ["bulk"] * 20 + ["mail"]:
            connection.Producer().publish(queue, routing_key=f"{name}{queue}")
        channel.basic_qos(prefetch_count=1)
        for queue in "bulk", "mail":
            channel.basic_consume(f"{name}{queue}", False, got.append, queue)
        for _ in range(2):
            connection.drain_events(timeout=WAIT)
            got[-1].ack()
        assert [each.payload for each in got] == ["bulk", "mail"]


def test_a_task_can_store_its_result_and_send_its_successor_in_a_full_space(
    server, create_space, queue, task_id
):
    url = f"{server}/{create_space(max_tuples=10)}"
    full = Celery(broker=url, backend=url, set_as_current=False)
    with opened(url, queue) as simple:
        with pytest.raises(OperationalError, match="SPACE_FULL"):
            for number in itertools.count():
                simple.put(number)
        with mock.patch.object(_link, "get_current_worker_task", lambda: "a task"):
            full.backend.mark_as_done(task_id, 1)
            simple.put("successor")
        assert simple.qsize() == number + 1
    assert full.backend.get_result(task_id) == 1


def test_a_process_can_send_a_task_while_it_exits(url, space, python, queue):
    program = """if True:
        import atexit, sys
        url, queue = sys.argv[1:]
        atexit.register(lambda: app.send_task("last", queue=queue))
        import celery
        app = celery.Celery(broker=url)
        app.send_task("first", queue=queue)
    """
    assert python("-c", program, url, queue).wait() == 0
    assert space.count((queue, ...)) == 2


@pytest.mark.parametrize("expires", ["3600", 1e12])
def test_result_expires_can_be_text_or_very_long(url, queue, expires):
    other = Celery(broker=url, backend=url, result_expires=expires, set_as_current=False)
    _, (request,) = start_chord(other, queue, 1)
    other.backend.mark_as_done(request.id, 1, request)
    assert callbacks(url, queue) == [[1]]


def test_a_prefix_that_is_left_from_redis_is_not_ignored(url):
    connection = kombu.Connection(url, transport_options={"global_keyprefix": "staging:"})
    with pytest.raises(ValueError, match="use a space"):
        connection.connect()


def test_a_consumer_can_have_256_queues(url, name):
    with kombu.Connection(url) as connection:
        channel, got = connection.default_channel, []
        for number in range(256):
            channel.basic_consume(f"{name}{number}", True, got.append, str(number))
        with pytest.raises(ValueError, match="256 queues"):
            channel.basic_consume(name, True, got.append, name)
        connection.Producer().publish(1, routing_key=f"{name}255")
        connection.drain_events(timeout=WAIT)
        assert got[0].payload == 1


def test_a_child_uses_an_inherited_connection_but_not_its_claims(url, space, python, queue):
    # Like gunicorn, it forks without the hooks of `multiprocessing`.
    program = """if True:
        import celery, os, sys
        url, queue = sys.argv[1:]
        app = celery.Celery(broker=url)
        app.send_task("parent", queue=queue)
        simple = app.connection().SimpleQueue(queue)
        message = simple.get(timeout=120)
        if os.fork() == 0:
            message.requeue()
            app.send_task("child", queue=queue, retry=False)
            print(simple.get(timeout=120).headers["task"], flush=True)
            os._exit(0)
        os.wait()
        message.ack()
    """
    assert python("-c", program, url, queue).communicate()[0] == "child\n"
    assert space.count((queue, int, "parent", ...)) == 0


def test_the_next_url_of_a_list_names_its_own_server_and_space(server):
    with kombu.Connection(f"tuplet://localhost:1;{server}/missing") as connection:
        connection.switch(connection.alt[1])
        with pytest.raises(Exception, match="SPACE_NOT_FOUND"):
            connection.connect()


def test_new_workers_ask_the_others_for_revoked_tasks(app):
    assert Mingle.compatible_transport(Mingle, app)


def test_a_password_that_is_left_from_redis_is_not_shown():
    url = "tuplet://:secret@localhost/0"
    other = Celery(broker=url, backend=url, set_as_current=False)
    assert other.connection().as_uri() == other.backend.as_uri() == "tuplet://**@localhost/0"
    with pytest.raises(ValueError, match=r"no user or password, got 'tuplet://\*\*@localhost'"):
        other.connection().connect()


def test_the_tasks_of_the_guide_run_and_another_worker_continues_after_a_kill(
    server, create_space, python, tmp_path
):
    code, _ = examples("docs/guides/celery.md", "py")[0]
    code = code.replace("tuplet://localhost:7447", f"{server}/{create_space()}")
    (tmp_path / "tasks.py").write_text(code)
    path = os.pathsep.join([os.path.dirname(__file__), str(tmp_path)])
    # The second process is forked while the worker is connected.
    options = ["--concurrency=1", "--max-tasks-per-child=4", "--without-mingle"]
    worker = ["-m", "celery", "-A", "celery_program", "worker", *options]
    first = python(*worker, PYTHONPATH=path, HANG="on")
    calls = python("-c", "import celery_program; celery_program.main()", PYTHONPATH=path)
    assert "hanging\n" in first.stdout
    first.kill()
    python(*worker, PYTHONPATH=path)
    assert calls.wait() == 0
