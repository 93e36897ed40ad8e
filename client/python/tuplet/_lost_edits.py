"""Finds a habit from ORMs: a transaction changes a tuple that it has read, and does not put it."""

from collections.abc import Mapping
from typing import Any

from ._contract import TupletError
from ._models import dumped
from ._named import fields_by_name, is_type
from ._values import Field, first_of


class LostEdits:
    """The tuples of one run."""

    def __init__(self) -> None:
        # By its `id`: each tuple that was read, and a copy as it was read or last written.
        self._copies: dict[int, tuple[Any, Mapping[Field, Any]]] = {}
        # The tags and fields of the tuples that the run has built and written, and of its updates.
        self._stored: list[tuple[Any, Mapping[Field, Any]]] = []

    def on_read(self, fields: Any) -> None:
        self._copies[id(fields)] = fields, _values(fields)

    def on_written(self, fields: Any) -> None:
        if id(fields) in self._copies:
            self.on_read(fields)
        else:
            self.on_updated(first_of(fields), _values(fields))

    def on_updated(self, tag: Any, values: Mapping[Field, Any]) -> None:
        if self._copies:
            self._stored.append((tag, dumped(values)))

    def check(self) -> None:
        """Raises REQUEST_INVALID if the commit would leave out a change."""
        for fields, copy in self._copies.values():
            tag = first_of(fields)
            for name, value in _values(fields).items():
                others = (values for its_tag, values in self._stored if its_tag == tag)
                if not _has(copy, name, value) and not any(_has(x, name, value) for x in others):
                    text = f"the transaction has changed field {name} of tag {tag!r}, but not stored it"
                    raise TupletError("REQUEST_INVALID", text, "Call tx.put, or change a copy.")


def _values(fields: Any) -> Mapping[Any, Any]:
    """A copy, which later changes do not reach."""
    values = fields_by_name(fields) if is_type(type(fields)) else dict(enumerate(fields))
    return {name: dumped(each) for name, each in values.items()}


def _has(values: Mapping[Field, Any], name: Field, value: Any) -> bool:
    # NaN is not equal to itself.
    return name in values and (values[name] is value or values[name] == value)
