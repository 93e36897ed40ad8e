"""Knows whether the running code belongs to a transaction or a handler, and refuses calls there."""

from __future__ import annotations

from contextvars import ContextVar
from typing import TYPE_CHECKING

from ._contract import TupletError, warn_once

if TYPE_CHECKING:
    from ._space import Space
    from ._transaction import Transaction
    from ._worker import _Run

current_transaction: ContextVar[Transaction | None] = ContextVar("transaction", default=None)
current_handler: ContextVar[_Run | None] = ContextVar("handler", default=None)


def check_scope(space: Space) -> None:
    """Raises an error if a method of a space must not be called here."""
    tx = current_transaction.get()
    if tx and tx._is_running:
        text = "the space was called inside a transaction, but the call is not a part of it"
        fix = "Use `tx`, or move the call out of the function."
        if (tx._space._client, tx._space.name) == (space._client, space.name):
            raise tx._discarded or TupletError("REQUEST_INVALID", text, fix)
        # A repeated read of another space does no harm, and tests provoke a conflict this way.
        warn_once(f"{text}. {fix}")
    if handler := current_handler.get():
        handler.check_not_suspended()


def check_outside_transaction(method: str) -> None:
    """A call of a claim would take effect even if the run of the transaction is discarded."""
    if (tx := current_transaction.get()) and tx._is_running:
        text = f"claim.{method} was called inside a transaction, but is not a part of it"
        fix = "Call it before or after the transaction."
        raise tx._discarded or TupletError("REQUEST_INVALID", text, fix)


def check_not_own_job(tuple_id: int) -> None:
    """Warns if a handler has put the tuple with this id, and that is its own job."""
    if (handler := current_handler.get()) and tuple_id in (x.tuple_id for x in handler.claims):
        text = "a handler has started its own job over with space.put, which also undoes a cancel"
        warn_once(f"{text}; call tx.put in claim.complete instead")
