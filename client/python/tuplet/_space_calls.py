"""Sends the requests of one space."""

from contextlib import AbstractContextManager, nullcontext
from typing import Any

from . import _traces
from ._borrowed_tags import check_borrowed
from ._connection import Connection
from ._contract import TupletError, error_in, new_id
from ._scopes import check_scope
from ._session import Sessions
from ._values import Fields, Seconds, claim_token_of, first_of, plain_tuple


class SpaceCalls:
    """The part of `Space` that its claims, transactions and workers use."""

    def __init__(self, client: Connection, name: str, sessions: Sessions) -> None:
        self.name = name
        self._client = client
        self._sessions = sessions

    async def _call(self, method: str, **request: Any) -> Any:
        check_scope(self)
        return await self._send(method, **request)

    async def _send(self, method: str, **request: Any) -> Any:
        check_borrowed(self.name, method, request)
        return await self._client._call(method, space=self.name, **request)

    async def _settle(
        self, stored: Any, timeout: Seconds | None = None, **action: Any
    ) -> TupletError | None:
        """Sends what a worker would report about a StoredTuple. Returns the error, or None."""
        request = {"operation": new_id(), "settlement": {"claim": claim_token_of(stored), **action}}
        return await error_in(self._send("Settle", timeout=timeout, **request))

    async def _commit(self, transaction: dict[str, Any], **options: Any) -> Any:
        """Commits a transaction. One without changes confirms its reads, or waits for a conflict."""
        if changes := transaction.get("changes", ()):
            options["operation"] = new_id()
        elif not transaction["checks"] and "await_conflict" not in options:
            return None
        first = next(filter(None, (each.get("write") or each.get("put") for each in changes)), None)
        if first and "trace" not in transaction and self._is_traced():
            with self._writing(plain_tuple(first["tuple"])) as trace:
                return await self._commit({**transaction, "trace": trace}, **options)
        return await self._send("Commit", transaction=transaction, **options)

    def _is_traced(self) -> bool:
        return self._client._traces and _traces.is_on()

    def _writing(self, fields: Fields) -> AbstractContextManager[Any]:
        return _traces.writing(self.name, first_of(fields)) if self._is_traced() else nullcontext()
