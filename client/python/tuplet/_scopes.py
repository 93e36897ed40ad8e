"""Knows whether the running code belongs to a transaction or a handler, and refuses calls there."""

from contextvars import ContextVar
from typing import Protocol

from ._contract import TupletError, warn_once
from ._failure import Discarded


class Caller(Protocol):
    """A space."""

    @property
    def name(self) -> str: ...
    @property
    def _client(self) -> object: ...


class TransactionScope(Protocol):
    """One run of a transaction function."""

    _is_running: bool
    _discarded: Discarded | None

    @property
    def _space(self) -> Caller: ...


class HandlerScope(Protocol):
    """One call of a handler."""

    borrowed: set[tuple[str, bytes]]

    def check_not_suspended(self) -> None: ...
    def has_job(self, tuple_id: int) -> bool: ...
    async def keep_cancel(self, tuple_id: int) -> None: ...


current_transaction: ContextVar[TransactionScope | None] = ContextVar("transaction", default=None)
current_handler: ContextVar[HandlerScope | None] = ContextVar("handler", default=None)
# Inside the function of a step, or of a claim's transaction: its claims.
current_step: ContextVar[tuple[object, ...]] = ContextVar("step", default=())


def check_scope(space: Caller) -> None:
    """Raises an error if a method of a space must not be called here."""
    tx = current_transaction.get()
    if tx and tx._is_running:
        text = "the space was called inside a transaction, but the call is not a part of it"
        fix = "Use `tx`, or move the call out of the function."
        if (tx._space._client, tx._space.name) == (space._client, space.name):
            raise tx._discarded or TupletError("REQUEST_INVALID", text, fix)
        # A repeated read of another space does no harm, and tests provoke a conflict this way.
        warn_once(f"{text}. {fix}")
    # Otherwise `check_borrowed` decides.
    if (handler := current_handler.get()) and not handler.borrowed:
        handler.check_not_suspended()


def check_outside_transaction(method: str) -> None:
    """A call of a claim would take effect even if the run of the transaction is discarded."""
    if (tx := current_transaction.get()) and tx._is_running:
        text = f"claim.{method} was called inside a transaction, but is not a part of it"
        fix = "Call it before or after the transaction."
        raise tx._discarded or TupletError("REQUEST_INVALID", text, fix)
