"""Speaks to a Tuplet server with nothing but grpcio and the published .proto files.

Usage: contract.py ADDRESS GENERATED_DIR
GENERATED_DIR holds the output of `python3 -m grpc_tools.protoc` for proto/. Prints one line for
each check and exits 1 at the first that fails.
"""

import sys
import threading
import time

import grpc

address, generated = sys.argv[1:3]
sys.path.insert(0, generated)

import google  # noqa: E402
from google.protobuf import duration_pb2, struct_pb2  # noqa: E402

# Where google.protobuf is installed as a package of its own, google.rpc lies beside our generated code.
google.__path__.append(f"{generated}/google")
from google.rpc import error_details_pb2, status_pb2  # noqa: E402
from tuplet.v1 import (  # noqa: E402
    admin_pb2,
    admin_pb2_grpc,
    common_pb2,
    grid_pb2,
    grid_pb2_grpc,
    session_pb2,
    session_pb2_grpc,
    space_pb2,
    space_pb2_grpc,
    tuple_pb2,
)

SPACE = "python"


def value(v):
    if v is None:
        return tuple_pb2.Value(null_value=struct_pb2.NULL_VALUE)
    if isinstance(v, bool):
        return tuple_pb2.Value(bool_value=v)
    if isinstance(v, int):
        return tuple_pb2.Value(int_value=v)
    if isinstance(v, float):
        return tuple_pb2.Value(float_value=v)
    if isinstance(v, str):
        return tuple_pb2.Value(string_value=v)
    if isinstance(v, bytes):
        return tuple_pb2.Value(bytes_value=v)
    if isinstance(v, list):
        return tuple_pb2.Value(list_value=tuple_pb2.ListValue(values=[value(x) for x in v]))
    if isinstance(v, dict):
        return tuple_pb2.Value(
            record_value=tuple_pb2.RecordValue(entries={k: value(x) for k, x in v.items()})
        )
    raise TypeError(type(v))


def plain(v):
    kind = v.WhichOneof("kind")
    if kind == "null_value":
        return None
    if kind == "list_value":
        return [plain(x) for x in v.list_value.values]
    if kind == "record_value":
        return {k: plain(x) for k, x in v.record_value.entries.items()}
    return getattr(v, kind)


ANY = tuple_pb2.Matcher(any=tuple_pb2.Any())


def formal(kind):
    return tuple_pb2.Matcher(formal=kind)


def template(*matchers, rest=False):
    made = [
        m if isinstance(m, tuple_pb2.Matcher) else tuple_pb2.Matcher(actual=value(m))
        for m in matchers
    ]
    return tuple_pb2.Template(alternatives=[tuple_pb2.Pattern(matchers=made, rest=rest)])


def make(*fields):
    return tuple_pb2.Tuple(fields=[value(f) for f in fields])


def write_request(*fields, operation=None):
    item = common_pb2.NewTuple(tuple=make(*fields))
    return space_pb2.WriteRequest(space=SPACE, operation=operation, items=[item])


def fields(stored):
    return [plain(f) for f in stored.tuple.fields]


def seconds(s):
    return duration_pb2.Duration(seconds=int(s), nanos=int((s - int(s)) * 1e9))


def error_info(error):
    """The google.rpc.ErrorInfo of a failed call, read from grpc-status-details-bin."""
    for key, raw in error.trailing_metadata():
        if key == "grpc-status-details-bin":
            for detail in status_pb2.Status.FromString(raw).details:
                info = error_details_pb2.ErrorInfo()
                if detail.Unpack(info):
                    return info
    raise AssertionError("no ErrorInfo in grpc-status-details-bin")


checks = 0


def check(what, condition, got=None):
    global checks
    checks += 1
    if not condition:
        print(f"not ok {checks} - {what}: got {got!r}")
        sys.exit(1)
    print(f"ok {checks} - {what}")


class Session:
    """A session kept by hand: keep-alives, sequences, low watermark."""

    def __init__(self, stub, lease=10):
        self.stub = stub
        self.lease = lease
        self.ends = time.monotonic() + lease
        self.id = stub.OpenSession(
            session_pb2.OpenSessionRequest(lease=seconds(lease), name="python")
        ).session_id
        self.sequence = 0
        self.open = set()
        self.closed = threading.Event()
        threading.Thread(target=self.keep, daemon=True).start()

    def keep(self):
        """No other call renews the lease, which runs from the sending of the last one answered."""
        while not self.closed.wait(self.lease / 3):
            sent = time.monotonic()
            try:
                self.stub.KeepSession(
                    session_pb2.KeepSessionRequest(session_id=self.id), timeout=self.lease / 3
                )
                self.ends = sent + self.lease
            except grpc.RpcError:
                pass  # The next one may be answered in time.

    @property
    def over(self):
        """What was taken may be another's by now: use nothing of it, and open a new session."""
        return time.monotonic() >= self.ends

    def close(self):
        self.closed.set()
        self.stub.CloseSession(session_pb2.CloseSessionRequest(session_id=self.id))

    def begin(self):
        self.sequence += 1
        self.open.add(self.sequence)
        return self.sequence

    def end(self, sequence):
        self.open.discard(sequence)

    @property
    def low_watermark(self):
        return min(self.open, default=self.sequence + 1)

    def operation(self, sequence):
        return common_pb2.OperationId(
            session=common_pb2.SessionOperation(
                session_id=self.id, sequence=sequence, low_watermark=self.low_watermark
            )
        )


def connect():
    # A subchannel pool of its own, so that closing one channel breaks one connection.
    return grpc.insecure_channel(address, options=[("grpc.use_local_subchannel_pool", 1)])


def acknowledge(session, sequence, tuple_id):
    receipt = common_pb2.Receipt(sequence=sequence, tuple_id=tuple_id)
    answer = session.stub.Acknowledge(
        session_pb2.AcknowledgeRequest(
            session_id=session.id, low_watermark=session.low_watermark, receipts=[receipt]
        )
    )
    session.end(sequence)
    return list(answer.received) == [receipt]


def main():
    channel = connect()
    admin = admin_pb2_grpc.AdminServiceStub(channel)
    spaces = space_pb2_grpc.TupleSpaceServiceStub(channel)
    grid = grid_pb2_grpc.GridServiceStub(channel)
    admin.CreateSpace(admin_pb2.CreateSpaceRequest(name="python"))
    session = Session(session_pb2_grpc.SessionServiceStub(channel))
    check("opens a session", session.id > 0, session.id)

    # Write, read and take, with every kind of value.
    everything = [
        "all",
        None,
        True,
        -(2**63),
        2.5,
        "two words \U0001f600",
        b"\x00\xff",
        [1, [2]],
        {"k": 1, "": None},
    ]
    sequence = session.begin()
    written = spaces.Write(write_request(*everything, operation=session.operation(sequence)))
    session.end(sequence)
    check("writes", written.tuple_ids[0] > 0 and written.revision > 0, written)
    read = spaces.Read(
        space_pb2.ReadRequest(space=SPACE, template=template("all", rest=True), wait=seconds(0))
    )
    check("reads what was written", fields(read.found[0]) == everything, fields(read.found[0]))
    sequence = session.begin()
    taken = spaces.Take(
        space_pb2.TakeRequest(
            space=SPACE,
            operation=session.operation(sequence),
            template=template("all", ANY, formal(tuple_pb2.KIND_BOOL), rest=True),
            wait=seconds(0),
        )
    )
    check(
        "takes it",
        fields(taken.found[0]) == everything,
        taken,
    )
    check("acknowledges receipt", acknowledge(session, sequence, taken.found[0].tuple_id))
    again = spaces.Read(
        space_pb2.ReadRequest(space=SPACE, template=template("all", rest=True), wait=seconds(0))
    )
    check("it is gone", not again.found, again)

    # A blocked take, woken by a write from another connection.
    sequence = session.begin()
    blocked = spaces.Take.future(
        space_pb2.TakeRequest(
            space=SPACE,
            operation=session.operation(sequence),
            template=template("job", formal(tuple_pb2.KIND_INT)),
            wait=seconds(60),
        )
    )
    other = connect()
    time.sleep(0.2)
    check("the take blocks", not blocked.done())
    space_pb2_grpc.TupleSpaceServiceStub(other).Write(write_request("job", 42))
    result = blocked.result(timeout=60)
    check("a write wakes the blocked take", fields(result.found[0]) == ["job", 42], result)
    acknowledge(session, sequence, result.found[0].tuple_id)

    # A take whose connection breaks may have a tuple. It is returned, and another take gets the tuple.
    sequence = session.begin()
    broken = connect()
    lost = space_pb2_grpc.TupleSpaceServiceStub(broken).Take.future(
        space_pb2.TakeRequest(
            space=SPACE,
            operation=session.operation(sequence),
            template=template("job", ANY),
            wait=seconds(20),
        )
    )
    time.sleep(0.2)
    broken.close()
    # Another thread of grpcio ends the call.
    while not lost.done():
        time.sleep(0.01)
    check("the connection broke under the take", lost.code() != grpc.StatusCode.OK, lost)
    spaces.Write(write_request("job", 43))
    returned = [session_pb2.ReturnedTake(sequence=sequence)]
    answer = session.stub.Acknowledge(
        session_pb2.AcknowledgeRequest(
            session_id=session.id, low_watermark=session.low_watermark, returned=returned
        )
    )
    check("the take is returned", list(answer.returned) == returned, answer)
    session.end(sequence)
    sequence = session.begin()
    second = spaces.Take(
        space_pb2.TakeRequest(
            space=SPACE,
            operation=session.operation(sequence),
            template=template("job", ANY),
            wait=seconds(60),
        )
    )
    check("another take gets the tuple", fields(second.found[0]) == ["job", 43], second)
    acknowledge(session, sequence, second.found[0].tuple_id)

    # Notify, broken off and resumed.
    notify(spaces)

    transactions(grid)

    # Errors: the code, and the reason from the details.
    try:
        spaces.Read(space_pb2.ReadRequest(space="nowhere", template=template(ANY)))
        check("an unknown space is rejected", False)
    except grpc.RpcError as error:
        check("an unknown space is NOT_FOUND", error.code() == grpc.StatusCode.NOT_FOUND, error)
        info = error_info(error)
        check(
            "with its reason", (info.domain, info.reason) == ("tuplet.dev", "SPACE_NOT_FOUND"), info
        )
    try:
        spaces.Write(write_request())
        check("an empty tuple is rejected", False)
    except grpc.RpcError as error:
        check(
            "an empty tuple is INVALID_ARGUMENT",
            error.code() == grpc.StatusCode.INVALID_ARGUMENT,
            error,
        )

    # Keep-alives hold a session beyond its lease.
    spaces.Write(write_request("long", 1))
    while True:
        short = Session(session_pb2_grpc.SessionServiceStub(channel), lease=2)
        sequence = short.begin()
        request = space_pb2.TakeRequest(
            space=SPACE, operation=short.operation(sequence), template=template("long", ANY)
        )
        long = spaces.Take(request)
        time.sleep(3)
        held = grid.Count(
            grid_pb2.CountRequest(space=SPACE, states=[common_pb2.TUPLE_STATE_HANDED])
        ).count
        # If this process was suspended for too long, the next session gets the tuple.
        if not short.over:
            break
        short.closed.set()  # Without keep-alives, it expires.
    check("a session is kept for longer than its lease", held == 1, held)
    acknowledge(short, sequence, long.found[0].tuple_id)
    short.close()

    session.close()
    try:
        session_pb2_grpc.SessionServiceStub(channel).KeepSession(
            session_pb2.KeepSessionRequest(session_id=session.id)
        )
        check("a closed session is rejected", False)
    except grpc.RpcError as error:
        check(
            "a closed session is SESSION_EXPIRED",
            error_info(error).reason == "SESSION_EXPIRED",
            error,
        )
    print(f"1..{checks}")


def transactions(grid):
    definition = grid_pb2.Definition(tags=[value("stock")], key_fields=["1"], unique=True)
    grid.Define(grid_pb2.DefineRequest(space=SPACE, definition=definition))

    def put(*row):
        return grid_pb2.Change(put=grid_pb2.Put(tuple=make(*row)))

    def get(*changes):
        transaction = grid_pb2.Transaction(changes=changes)
        return grid.Get(
            grid_pb2.GetRequest(
                space=SPACE, tag=value("stock"), keys=[value("book")], transaction=transaction
            )
        )

    def commit(*changes, checks=()):
        """Returns the ErrorInfo, or None after a success."""
        transaction = grid_pb2.Transaction(changes=changes, checks=checks)
        try:
            grid.Commit(grid_pb2.CommitRequest(space=SPACE, transaction=transaction))
        except grpc.RpcError as error:
            return error_info(error)

    absent = get()
    error = commit(put("stock", "book", 5))
    check("commits a put", error is None, error)
    error = commit(put("stock", "book", 1), checks=[absent.check])
    check("a check protects an absence", error is not None and error.reason == "CONFLICT", error)
    own = get(put("stock", "book", 4))
    check("a read sees the changes so far", fields(own.found[0]) == ["stock", "book", 4], own)
    error = commit(put("stock", "book", 4), checks=[own.check])
    check("commits what it has read", error is None, error)
    lower = grid_pb2.Increment(
        template=template("stock", "lamp", ANY), field_index=2, delta=value(-1)
    )
    error = commit(put("stock", "book", 0), grid_pb2.Change(increment=lower))
    check(
        "a failed condition names its change",
        error is not None
        and (error.reason, error.metadata["field"])
        == ("CONDITION_FAILED", "transaction.changes[1]"),
        error,
    )
    left = fields(get().found[0])
    check("and changes nothing", left == ["stock", "book", 4], left)


def notify(spaces):
    request = space_pb2.NotifyRequest(
        space=SPACE,
        template=template("event", ANY),
        kinds=[space_pb2.EVENT_KIND_WRITTEN],
    )
    request.now.SetInParent()
    stream = spaces.Notify(request)
    cursor = next(stream).cursor
    check("notify begins with a cursor", len(cursor) > 0)
    for i in range(5):
        spaces.Write(write_request("event", i))
    seen, places = [], {}
    for message in stream:
        for event in message.events:
            seen.append(plain(event.stored.tuple.fields[1]))
            places[event.place.partition] = event.place
        if message.cursor:
            cursor, places = message.cursor, {}
        if len(seen) >= 3:
            break
    stream.cancel()
    for i in range(5, 8):
        spaces.Write(write_request("event", i))
    resumed = space_pb2.NotifyRequest(
        space=SPACE,
        template=request.template,
        kinds=request.kinds,
        cursor=cursor,
        seen=places.values(),
    )
    stream = spaces.Notify(resumed)
    timer = threading.Timer(60, stream.cancel)
    timer.start()
    for message in stream:
        seen.extend(plain(event.stored.tuple.fields[1]) for event in message.events)
        if len(seen) >= 8:
            break
    timer.cancel()
    stream.cancel()
    check("notify resumes without gap or repetition", seen == list(range(8)), seen)


main()
