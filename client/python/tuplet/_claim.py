"""What a program can do with a claimed tuple: run steps, wait, and end it."""

import asyncio
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from datetime import datetime
from functools import cached_property, partial
from typing import (
    Any,
    Generic,
    NamedTuple,
    NoReturn,
    TypeAlias,
    TypedDict,
    TypeVar,
    Unpack,
    overload,
)

from . import _traces
from ._awaiting import check_awaited, check_begun, must_await
from ._contract import CONTINUING, FULL, TupletError, error_in, log, names, new_id
from ._failure import SLEPT, Failure, Postponed, Suspended, warn_of_suspension
from ._named import T, as_found, class_of, defined, is_type
from ._scopes import check_outside_transaction, current_step
from ._space_calls import SpaceCalls
from ._step_results import encode_result
from ._steps import Steps, check_stored, run_step, run_transaction, step_of
from ._stored_steps import Step, StepChanges, StoredSteps, idempotency_key_of
from ._stream import WorkStream
from ._threads import Result, block_in, blocking, resolved
from ._transaction import SyncTransaction, Transaction, transact, with_sync
from ._values import (
    Fields,
    Seconds,
    Template,
    claim_token_of,
    duration_of,
    first_of,
    is_tuple,
    plain_tuple,
    seconds_of,
    template_of,
    tuple_of,
    value_of,
)

R = TypeVar("R")
# Like R, but Any if nothing determines it, as for a plain template.
W = TypeVar("W", default=Any)
BatchStep: TypeAlias = Callable[[list[T], list[str]], Result[Sequence[W]]]

_LOST = {"CLAIM_LOST", "TUPLE_DELETED", "JOB_CANCELLED"}
_FULL_PAUSE_SECONDS = 1
_RESULTS_MAX = 10_000
# The servers remember a request id for 5 minutes. A later retry could repeat a change.
_SETTLE_SECONDS = 240


class Ending(NamedTuple):
    """Why a job ends early. The cause is `cancelled`, `failed`, `late` or `expired`."""

    cause: str
    reason: str


class WaitLimit(TypedDict, total=False):
    """See `Claim.wait_for`."""

    wait: Seconds | None
    until: datetime | None


@must_await
class Claim(Generic[T]):
    """A claimed tuple. It stays in the space until the claim is completed.

    Plain handlers get a `tuplet.sync.Claim`, whose methods are called without `await`.

    Attributes:
        tuple: the tuple.
        tuple_id: its id, as shown to operators.
        idempotency_key: lets other systems ignore a repeated request. It is the same in each
            attempt, and new when the job starts over, such as after a debounced put.
        token: a fencing token that increases with each claim of the tuple. Other systems can use it
            to reject a worker that has lost its claim.
        failures: how many earlier claims have failed: `errors` and `crashes`.
        reasons: the last 5 failure reasons, oldest first.
        ending: in `on_dead`, why the job ends early.
        lost: set if the claim was lost, so its results will be rejected. If its tuple was
            deleted, `lost.reason` is TUPLE_DELETED, and `lost.message` says why.
            If its job was cancelled, the reason is JOB_CANCELLED. Without a worker, only
            `wait_lost`, a step or another call of the claim notices the loss.
    """

    def __init__(
        self,
        space: SpaceCalls,
        stored: Any,
        options: Any,
        template: Template[T],
        step_changes: StepChanges,
        stream: WorkStream | None = None,
    ) -> None:
        # Set if the class rejects the tuple. The job then fails, and only `on_failure` gets the claim.
        self._mismatch: TupletError | None = None
        try:
            self.tuple: T = plain_tuple(stored.tuple, template)
        except TupletError as error:
            self.tuple, self._mismatch = plain_tuple(stored.tuple), error
        self.tuple_id: int = stored.tuple_id
        self.idempotency_key = idempotency_key_of(stored)
        self.token: int = stored.revision
        self.failures: int = stored.failures
        self.crashes: int = (job := stored.job).crashes
        self.errors = self.failures - self.crashes
        self.reasons: list[str] = list(job.reasons)
        self.ending: Ending | None = None
        if job.HasField("ending"):
            self.ending = Ending(names("EndingCause")[job.ending.cause], job.ending.reason)
        self.lost: TupletError | None = None
        self._is_lost = asyncio.Event()
        self._space = space
        self._stored = stored
        self._claim_token = claim_token_of(stored)
        # The job's turn in a wait queue. The first commit uses it up.
        self._place: bytes = job.place
        self._options = options
        self._step_changes = step_changes
        # The stream of its worker. None without a worker.
        self._stream = stream
        # Number of its transactions that run.
        self._transactions = 0
        # The call of its handler. None without a worker.
        self._run: Any = None
        self._has_ended = False
        # Whether the job waits without its worker, so that its handler must end.
        self._is_suspended = False
        self._unawaited: set[Any] = set()
        self._postponed: Postponed | None = None
        # Why a result could not be stored. Running the handler again would not help.
        self._rejection: Exception | None = None
        # The context of the span `claim`. None without traces.
        self._attempt: Any = None
        if space._is_traced():
            self._attempt = _traces.claimed(space.name, stored, first_of(self.tuple))

    @property
    def steps(self) -> Mapping[str, Step]:
        """The steps of earlier attempts, by name. In `on_dead`, these are the steps to undo."""
        return self._steps.stored.listed

    @overload
    async def step(self, name: str, run: Callable[[str], Awaitable[R]]) -> R: ...
    @overload
    async def step(self, name: str, run: Callable[[str], Result[R]]) -> R: ...
    async def step(self, name: str, run: Callable[[str], Any]) -> Any:
        """Runs a step, and stores what it returns. A retry of the job skips the step.

            payment = await claim.step("charge", lambda key: charge(order, key))
            await claim.step("ship", lambda key: ship(order, payment))

        If this process dies before the result is stored, the step runs again. The key is the same
        for each attempt, so pass it to the other system as an idempotency key.

        What a step returns is final. If it raises an exception, nothing is stored, and a retry
        runs the step again. Until it succeeds, new steps raise STEP_FAILED. So to undo earlier
        steps, let the step return its failure, for example `False`.

        A new step raises STEP_CHANGED while the job has a step that this run has neither called nor
        looked up in `steps`: see `step_changes` in `Space.worker`.

        Args:
            name: 1 to 200 characters. Each step of a handler needs its own.
            run: gets the key. It can return what a field can hold, tuples, dataclasses and models:
                see `tuplet.step_result`. The steps of a claim can store 256 KiB in total.
        """

        async def run_one(_: object, keys: list[str]) -> list[Any]:
            return [await resolved(run(keys[0]))]

        self._check_caller("step")
        self._check_alone()
        return (await run_step([self], name, run_one))[0]

    async def sleep(
        self, name: str, seconds: Seconds | None = None, *, until: datetime | None = None
    ) -> None:
        """A step that pauses the job without a worker, for a time or until a date.

        The handler exits here with a BaseException. Later, any worker runs it again from the top,
        and skips the finished steps and this one. So put all earlier side effects into steps.
        Its `finally` blocks can change only the tags that this run has changed outside steps. Other
        calls of the claim and the space raise that exception too.
        """
        self._check_caller("sleep")
        await self._wait(name, {}, seconds, until)
        return SLEPT  # type: ignore[no-any-return]

    async def snooze(self, seconds: Seconds) -> NoReturn:
        """Ends this run like `sleep`, but stores no step: the handler runs again after this time.

        That counts no failure, so a job can snooze any number of times.
        """
        self._check_caller("snooze")
        if seconds_of(seconds) < 0:
            raise ValueError(f"a snooze must not be negative, got {seconds}")
        self._check_alone()
        await self._suspend_alone(release={"retry_in": duration_of(seconds)})

    @overload
    async def wait_for(self, name: str, template: Template[W]) -> W: ...
    @overload
    async def wait_for(self, name: str, template: Template[W], *, count: int) -> list[W]: ...
    @overload
    async def wait_for(
        self, name: str, template: Template[W], *, count: None = None, **limit: Unpack[WaitLimit]
    ) -> W | None: ...
    @overload
    async def wait_for(
        self, name: str, template: Template[W], *, count: int, **limit: Unpack[WaitLimit]
    ) -> list[W] | None: ...
    async def wait_for(
        self,
        name: str,
        template: Template,
        *,
        count: int | None = None,
        wait: Seconds | None = None,
        until: datetime | None = None,
    ) -> Any:
        """Like `sleep`, but waits for a match, takes it, and returns it in each later attempt.

        With `count`, takes that many at once, and returns a list. Returns None if no match was
        written within `wait` or before `until`. Either can be in the past.
        """
        self._check_caller("wait_for")
        if count == 0:
            return []
        wanted = {"template": template_of(template), "count": count or 1}
        found = await self._wait(name, wanted, wait, until)
        found = found and [as_found(each, template) for each in found]
        return found[0] if found and count is None else found

    @overload
    async def transact(self, name: str, function: Callable[[Transaction], Awaitable[R]]) -> R: ...
    @overload
    async def transact(self, name: str, function: Callable[[Transaction], Result[R]]) -> R: ...
    async def transact(self, name: str, function: Callable[[Transaction], Any]) -> Any:
        """A step that is a transaction: its changes and its result commit together, exactly once.

            _, seat = await claim.transact("hold", lambda tx: tx.take(("free seat", int)))

        A retry of the job skips the step, and gets its result. If the transaction must wait, the
        handler exits as in `sleep`. See `Space.transact` and `step`.
        """
        self._check_caller("transact")
        self._check_alone()
        step = step_of(self, name)
        run = partial(self._transact, function, partial(self._commit_step, step), own_steps=1)
        return await run_transaction(self, name, run)

    async def extend(self, seconds: Seconds) -> None:
        """Sets the claim to time out this long from now. Does nothing without a `claim_timeout`."""
        if self._options.HasField("timeout") or not self._can_store:
            await self._continue(extend=duration_of(seconds))

    async def wait_lost(self, wait: Seconds | None = None) -> TupletError | None:
        """Waits until the job is cancelled or the claim is lost, and returns `lost`.

        A cancel lets a running step finish, so a long step can await this to stop early. Returns
        None if that does not happen within `wait`.
        """
        if self._stream:
            with suppress(TimeoutError):
                async with asyncio.timeout(None if wait is None else seconds_of(wait)):
                    await self._is_lost.wait()
        elif not self.lost:
            watch = self._space._send("WatchClaim", claim=self._claim_token, wait=wait)
            if (error := await error_in(watch)) and not _is_loss(error):
                raise error
            if error and not self._has_ended:
                self._lose(error)
        return self.lost

    @overload
    async def complete(self, results: Iterable[Fields] = ()) -> None: ...
    @overload
    async def complete(self, results: Callable[[Transaction], Awaitable[R]]) -> R: ...
    @overload
    async def complete(self, results: Callable[[Transaction], Result[R]]) -> R: ...
    async def complete(self, results: Any = ()) -> Any:
        """Atomically removes the tuple and writes up to 10,000 results.

        Instead of results, you can pass a transaction function: see `Space.transact`. Its commit
        completes the claim, and a conflict reruns only that function. If it must wait, the handler
        exits as in `sleep`. If the function returns a list of new tuples, they are written, as for
        a handler. This call returns any other value.

        After CONDITION_FAILED, KEY_EXISTS or an exception in the function, the claim stays open.
        """
        self._check_caller("complete")
        self._check()
        if self._stream:
            check_awaited()
        if callable(results):
            function = partial(self._with_results, results)
            return await self._transact(function, self._commit_end, own_steps=0)
        await self._confirm(self._complete(whole(results)))

    async def fail(
        self, reason: str, *, retry: bool = True, retry_in: Seconds | None = None
    ) -> None:
        """Puts the tuple back, and counts an error: see Failure."""
        self._check_caller("fail")
        if self._postponed:
            return await self.release()
        await self._confirm(
            self._end(fail=Failure(reason, retry=retry, retry_in=retry_in)._fields())
        )

    async def release(self, *, retry_in: Seconds | None = None) -> None:
        """Puts the tuple back without counting a failure."""
        self._check_caller("release")
        own = {"retry_in": duration_of(retry_in)}
        await self._confirm(self._end(release=self._postponed.release if self._postponed else own))

    async def _wait(
        self, name: str, wait: dict[str, Any], timeout: Seconds | None, until: datetime | None
    ) -> Any:
        if until is not None and not isinstance(until, datetime):
            raise TypeError(f"until must be a datetime, got {until!r}")
        end = {"timeout": duration_of(timeout), "until": until and value_of(until).timestamp_value}
        self._check_alone()
        if not self._begin_step(name):
            await check_stored(self, name, wait)
            return self._steps.stored.result(name)
        await self._steps.stored.admit(name)
        await self._suspend_alone(wait_for={"name": name, **wait, **end})

    async def _suspend_alone(self, **action: Any) -> NoReturn:
        self._steps.waits += 1
        await asyncio.sleep(0)  # In a `gather` of two waits, the job would wait only for the first.
        if not self._stream or self._steps.running or self._steps.waits > 1:
            raise ValueError("a job can wait only in a worker, and only while no other step runs")
        await self._suspend(**action)

    async def _suspend(self, **action: Any) -> NoReturn:
        """Lets the job wait without its worker, and ends the handler (decision 0034)."""
        self._run.check_can_wait()
        reply = self._end(**action)
        # Before the answer, so that no other task of the handler sees an ordinary error.
        self._is_suspended = True
        error = await asyncio.shield(reply)
        # After these errors, the job continues elsewhere, too.
        if error is None or error.reason in ("JOB_CANCELLED", "OUTCOME_UNKNOWN"):
            raise Suspended
        self._is_suspended = False
        self._raise(error)

    async def _with_results(self, function: Any, tx: Transaction) -> Any:
        """Runs the function of `complete`, and writes the tuples that it returns."""
        returned = await finished(function(tx))

        def was_read(value: Any) -> bool:
            return value is self.tuple or tx._stored(value) is not None

        if was_read(returned):
            return returned
        if isinstance(returned, (list, tuple, set, frozenset)):
            # A lambda with several changes returns a None for each.
            if all(each is None for each in returned):
                return returned
            if all(is_tuple(each) and not was_read(each) for each in returned):
                return tx.write_many(returned)
        elif class_of(returned) not in defined:
            return returned
        text = (
            "the function of `complete` can return a list of new tuples to write, but has returned"
            " a single tuple, another list, or tuples that it has read"
        )
        fix = "Write them with tx.write, or return them in a dict."
        raise TupletError("REQUEST_INVALID", text, fix)

    def _begin_step(self, name: str) -> bool:
        with self._storing():
            return self._steps.begin(name)

    async def _transact(self, function: Any, commit: Any, own_steps: int) -> Any:
        async def leave(wait: dict[str, Any]) -> None:
            self._check_alone()
            if len(self._steps.running) > own_steps:
                raise ValueError("a transaction can only wait while no other step runs")
            await self._suspend(wait_for=wait)

        self._transactions += 1
        try:
            with current_step.set((self,)):
                result = await transact(
                    self._space,
                    function,
                    None,
                    commit,
                    leave if self._stream else None,
                    self._place,
                )
            self._place = b""
            return result
        finally:
            self._transactions -= 1

    async def _commit_step(
        self, step: dict[str, Any], result: Any, transaction: dict[str, Any]
    ) -> None:
        """In a worker, waits until there is room for the changes (semantics 10.4)."""
        with self._storing():
            step = {**step, "result": encode_result(result)}
        transaction = self._after(
            {"save_step": {"claim": self._claim_token, "step": step}}, transaction
        )
        has_warned = False
        while True:
            self._check()
            try:
                with self._storing():
                    commit = self._space._commit(transaction, timeout=_SETTLE_SECONDS)
                    return await self._confirm(error_in(commit))
            except TupletError as error:
                if error.reason not in FULL or not self._stream or self._stream.is_draining:
                    raise
                if not has_warned:
                    log.warning("the results of tuple %d wait for room: %s", self.tuple_id, error)
                has_warned = True
                self._stream.report(waiting_for_room=self._claim_token)
            await asyncio.sleep(_FULL_PAUSE_SECONDS)

    async def _commit_end(self, _result: Any, transaction: dict[str, Any]) -> None:
        self._check()
        check_begun(self._unawaited)
        with self._storing():
            reply = self._end(commit=self._after({"complete": self._claim_token}, transaction))
        await self._confirm(reply)

    def _complete(self, results: Iterable[Fields]) -> asyncio.Future[Any]:
        check_begun(self._unawaited)
        if self._transactions:
            text = "the job cannot complete while its transaction runs"
            raise TupletError("REQUEST_INVALID", text, "Await each call of the claim.")
        with self._storing():
            if is_type(type(results)):
                raise TypeError(
                    f"results are a list of tuples, such as [{type(results).__name__}(…)]"
                )
            changes = [{"write": {"tuple": tuple_of(each)}} for each in results]
            if len(changes) > _RESULTS_MAX:
                text = f"the job has {len(changes)} results, but the limit is {_RESULTS_MAX}"
                raise TupletError("REQUEST_TOO_LARGE", text)
            transaction = {"changes": changes, "place": self._place}
            return self._end(commit=self._after({"complete": self._claim_token}, transaction))

    def _after(self, first: dict[str, Any], transaction: dict[str, Any]) -> dict[str, Any]:
        """Adds the claim's own change and its trace to a transaction."""
        changes = transaction["changes"]
        trace = _traces.carried(self._attempt) if changes and self._attempt else None
        return {**transaction, "changes": [first, *changes], "trace": trace}

    def _completed_elsewhere(self) -> None:
        if not self._stream:
            self._space._sessions.forget(self._stored)
        elif not self._has_ended:
            self._end(release={})  # The node counts the job until it gets a report.
        self._has_ended = True

    def _end(
        self, batch_failed: bool = False, commit: Any = None, **action: Any
    ) -> asyncio.Future[Any]:
        """Sends the end of the claim: a commit, or an action. The result is its error, or None."""
        if self._has_ended:
            self._check()
        if self._stream:
            settle = None if commit else {"claim": self._claim_token, **action}
            report = {"commit": commit, "settle": settle, "batch_failed": batch_failed}
            self._run.before_end(self)
            reply = self._stream.report((self.tuple_id, self.token), **report)
            reply.add_done_callback(lambda _: self._continue_after(reply.result()))
            self._has_ended = True
            return reply
        self._has_ended = True
        ending = self._end_in_session(commit, action)
        return asyncio.wrap_future(self._space._client._finish(ending))

    def _continue_after(self, error: TupletError | None) -> None:
        if error and error.reason in CONTINUING:
            self._has_ended, self._rejection = False, error
            self._run.after_rejected_end(self, error)

    async def _continue(self, **action: Any) -> None:
        if not self._can_store:
            self._check()
        if self._stream:
            reply: Any = self._stream.report(settle={"claim": self._claim_token, **action})
        else:
            reply = self._space._settle(self._stored, timeout=_SETTLE_SECONDS, **action)
        await self._confirm(reply)

    async def _end_in_session(self, commit: Any, action: dict[str, Any]) -> Any:
        if commit:
            failure = await error_in(self._space._commit(commit, timeout=_SETTLE_SECONDS))
            if failure and failure.reason == "JOB_CANCELLED" and _is_loss(failure):
                await self._space._settle(self._stored, release={})
        else:
            failure = await self._space._settle(self._stored, timeout=_SETTLE_SECONDS, **action)
        if failure and not _is_loss(failure):
            self._has_ended = False  # The program can still end it in another way.
        else:
            self._space._sessions.forget(self._stored)
        return failure

    async def _confirm(self, reply: Awaitable[TupletError | None]) -> None:
        if error := await asyncio.shield(reply):
            self._raise(error)

    def _raise(self, error: TupletError) -> NoReturn:
        if self._is_suspended:
            raise Suspended
        if _is_loss(error) and not self.lost:
            self._lose(error)
        raise error

    def _lose(self, why: TupletError) -> None:
        self.lost = why
        self._is_lost.set()

    @contextmanager
    def _storing(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            self._rejection = error
            raise

    @cached_property
    def _steps(self) -> Steps:
        return Steps(StoredSteps(self._stored, self._step_changes))

    @property
    def _can_store(self) -> bool:
        """Steps can store their results also after a cancel, so that `on_dead` can undo them."""
        return not self._has_ended and (self.lost is None or self.lost.reason == "JOB_CANCELLED")

    def _span(self, step: str | None = None) -> AbstractContextManager[None]:
        """The span of a step, or of the handler."""
        if self._attempt is None:
            return nullcontext()
        if step is not None:
            return _traces.stepping(self._space.name, step, self._attempt)
        return _traces.processing(
            self._space.name, self._stored, first_of(self.tuple), self._attempt
        )

    def _check_caller(self, method: str) -> None:
        check_outside_transaction(method)
        self._check_not_suspended()

    def _check_not_suspended(self) -> None:
        if self._is_suspended:
            warn_of_suspension("has called the claim or the space")
            raise Suspended

    def _check(self) -> None:
        if self._is_suspended:
            raise Suspended
        if self.lost or self._postponed or self._has_ended:
            raise self.lost or self._postponed or TupletError("CLAIM_LOST", "the claim has ended")

    async def _verify(self) -> None:
        """Raises if the claim is lost. A worker learns that from its stream; others must ask."""
        if not self._stream:
            watch = self._space._send("WatchClaim", claim=self._claim_token, wait=0)
            await self._confirm(error_in(watch))

    async def _keep_cancel(self) -> None:
        """If the job was cancelled, cancels its next run too, and raises JOB_CANCELLED."""
        error = await error_in(self._space._send("WatchClaim", claim=self._claim_token, wait=0))
        if error and error.reason == "JOB_CANCELLED":
            await self._space._call("Cancel", operation=new_id(), tuple_id=self.tuple_id)
        if error and error.reason not in ("CLAIM_LOST", "TUPLE_DELETED"):
            raise error

    def _check_alone(self) -> None:
        if self._run and len(self._run.claims) > 1:
            self._postponed = Postponed("a job with steps of its own runs alone", batch_max=1)
        self._check()


@must_await
class Batch(tuple[Claim[T], ...]):
    """The claims of a batch."""

    async def step(self, name: str, run: BatchStep[T, R]) -> list[R]:
        """Like `Claim.step`, with one call for the whole batch. Returns the results of all jobs.

        `run` gets the tuples that have not finished this step, and their keys. It returns a result
        for each, which is stored with that job.
        """
        self[0]._check_caller("step")
        try:
            return await run_step(self, name, run)
        except TupletError as error:
            if error.reason in _LOST and any(claim.lost for claim in self):
                raise Postponed("a job of the batch was cancelled or lost") from error
            raise


class SyncClaim(Generic[T]):
    """A claimed tuple: see `tuplet.Claim`."""

    def __init__(self, claim: Claim[T]) -> None:
        self._inner = claim
        self.tuple, self.tuple_id, self.token = claim.tuple, claim.tuple_id, claim.token
        self.failures, self.errors, self.crashes = claim.failures, claim.errors, claim.crashes
        self.reasons, self.ending = claim.reasons, claim.ending
        self.idempotency_key = claim.idempotency_key
        self._claim_token = claim._claim_token

    @property
    def lost(self) -> TupletError | None:
        return self._inner.lost

    @property
    def steps(self) -> Mapping[str, Step]:
        return self._inner.steps

    sleep = blocking(Claim.sleep)
    snooze = blocking(Claim.snooze)
    extend = blocking(Claim.extend)
    wait_lost = blocking(Claim.wait_lost)
    fail = blocking(Claim.fail)
    release = blocking(Claim.release)

    def step(self, name: str, run: Callable[[str], R]) -> R:
        """See `tuplet.Claim.step`."""
        result: R = self._block(self._inner.step, name, run)
        return result

    @overload
    def wait_for(self, name: str, template: Template[W]) -> W: ...
    @overload
    def wait_for(self, name: str, template: Template[W], *, count: int) -> list[W]: ...
    @overload
    def wait_for(
        self, name: str, template: Template[W], *, count: None = None, **limit: Unpack[WaitLimit]
    ) -> W | None: ...
    @overload
    def wait_for(
        self, name: str, template: Template[W], *, count: int, **limit: Unpack[WaitLimit]
    ) -> list[W] | None: ...
    def wait_for(self, name: str, template: Template, **options: Any) -> Any:
        """See `tuplet.Claim.wait_for`."""
        return self._block(self._inner.wait_for, name, template, **options)

    def transact(self, name: str, function: Callable[[SyncTransaction], R]) -> R:
        """See `tuplet.Claim.transact`."""
        result: R = self._block(self._inner.transact, name, with_sync(function))
        return result

    @overload
    def complete(self, results: Iterable[Fields] = ()) -> None: ...
    @overload
    def complete(self, results: Callable[[SyncTransaction], R]) -> R: ...
    def complete(self, results: Any = ()) -> Any:
        """See `tuplet.Claim.complete`."""
        if callable(results):
            return self._block(self._inner.complete, with_sync(lambda tx: whole(results(tx))))
        return self._block(self._inner.complete, whole(results))

    def _completed_elsewhere(self) -> None:
        self._inner._completed_elsewhere()

    def _block(self, method: Any, /, *args: Any, **options: Any) -> Any:
        client = self._inner._space._client
        client._check_open()
        return block_in((self._inner._stream or client)._loop, method, *args, **options)


class SyncBatch(tuple[SyncClaim[T], ...]):
    """The claims of a batch: see `tuplet.Batch`."""

    def step(self, name: str, run: BatchStep[T, R]) -> list[R]:
        results: list[R] = self[0]._block(Batch(each._inner for each in self).step, name, run)
        return results


def whole(results: Any) -> Any:
    """The code of a generator belongs to the handler, so it ends before the results are stored."""
    return list(results) if isinstance(results, Iterator) else results


async def finished(results: Any) -> Any:
    """Like `whole`, for what an async function or generator returns."""
    if isinstance(results := await resolved(results), AsyncIterator):
        return [each async for each in results]
    return whole(results)


def _is_loss(error: TupletError) -> bool:
    """The later changes of a commit can complete other claims."""
    return error.reason in _LOST and not error._change
