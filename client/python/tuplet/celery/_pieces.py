"""Stores a message or a result that is too large for one tuple.

Its pieces are the tuples (`celery/piece`, owner, id, number, bytes). They are written first and
removed last. In place of the content, the tuple of the owner has a dict that refers to them.
"""

from __future__ import annotations

import uuid
from contextlib import suppress
from typing import Any

from .._contract import TupletError
from .._space import Space
from ._link import Link, remove

_PIECE = "celery/piece"
# A tuple has up to 1 MiB, with its other fields.
_PIECE_BYTES = 1_000_000
# A worker reads the pieces of a message in its event loop, which does nothing else meanwhile.
_BYTES_MAX = 100_000_000
# The lease of the owner begins later than that of its pieces.
_OUTLIVE_SECONDS = 3_600


class MissingPiece(LookupError):
    """The owner was replaced or removed after it was read, or an operator has removed a piece."""


def pack(link: Link, space: Space, owner: str, content: Any, lease: float | None) -> Any:
    """The field for this content: itself, or a reference to its pieces, which this writes."""
    is_text = isinstance(content, str)
    data = content.encode() if is_text else content
    if not isinstance(data, bytes) or len(data) <= _PIECE_BYTES:
        return content
    if len(data) > _BYTES_MAX:
        text = f"the content has {len(data)} bytes, but the limit is {_BYTES_MAX}"
        raise TupletError("TUPLE_TOO_LARGE", text)
    starts = range(0, len(data), _PIECE_BYTES)
    field = {"id": uuid.uuid4().hex, "pieces": len(starts), "is_text": is_text}
    try:
        for number, at in enumerate(starts):
            piece = _PIECE, owner, field["id"], number, data[at : at + _PIECE_BYTES]
            link.wait(space.write(piece, lease=lease and lease + _OUTLIVE_SECONDS))
    except TupletError:
        discard(link, owner, field)
        raise
    return field


def unpack(link: Link, space: Space, owner: str, field: Any) -> Any:
    """The content for a result of `pack`. Raises MissingPiece."""
    if not isinstance(field, dict):
        return field
    data = bytearray()
    for number in range(field["pieces"]):
        if not (piece := link.wait(space.read((_PIECE, owner, field["id"], number, bytes)))):
            raise MissingPiece(f"piece {number} of {field['id']} is missing")
        data += piece[4]
    return data.decode() if field["is_text"] else bytes(data)


def pieces(owner: str, field: dict[str, Any] | None = None) -> tuple[Any, ...]:
    """The template for the pieces of a reference, or else for all of this owner."""
    return _PIECE, owner, field["id"] if field else str, int, bytes


def discard(link: Link, owner: str, field: Any) -> None:
    """Removes the pieces of a result of `pack`. Leaves them during an outage."""
    if isinstance(field, dict):
        with suppress(TupletError):
            link.wait(remove(link.hasty, pieces(owner, field)))
