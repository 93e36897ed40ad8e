"""Finds out from which stored element a validator has made each element of a list."""

from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from functools import cache, reduce
from itertools import product
from operator import getitem
from typing import Any, TypeVar

Path = tuple[Any, ...]
"""The keys and indexes that lead to a value in an output."""

_Answer = TypeVar("_Answer")

_Unpaired = dict[int, dict[str, Any]]
"""The elements without a partner: by position, their plain values by path."""

_SHAPE_PAIRS_MAX = 256
"""Each pair of shapes costs a pass over their elements."""

_ALONE_MAX = 4
"""So many elements are validated alone. A validator may filter some of them out."""

_CONFIRMATIONS_MAX = 64
"""Each confirmation validates the whole model, so thousands of lists would take minutes."""

LOST_KEY = "\0lost"
"""Marks an element that could not be matched to a stored one with unknown keys. Writing it fails."""


def sources_of(stored: list[Any], output: list[Any], probe: ListProbe, path: Path) -> Sequence[Any]:
    """The source of each element of the output.

    A validator can strip, add and change keys, and also sort or filter the list.
    """
    if stored == output:
        return stored
    inputs, outputs = ({at: dict(_leaves(x)) for at, x in enumerate(y)} for y in (stored, output))
    known = {name for leaves in outputs.values() for name in leaves}
    has_unknown = any(leaves.keys() - known for leaves in inputs.values())
    renumbered = probe.renumbered_names(stored, output, path) if has_unknown else None
    # Stored positions say nothing if they are in order. Otherwise the validator may sort by them.
    in_stored_order = [name for name in renumbered or () if not _falls_at(inputs, name)]
    for leaves, name in product((*inputs.values(), *outputs.values()), in_stored_order):
        leaves.pop(name, None)

    @cache
    def is_position(name: str) -> bool:
        if renumbered is not None:
            return name in renumbered
        return probe.may_be_position(
            name, [each.get(name) for each in outputs.values()], stored, path
        )

    def identifies(name: str) -> bool:
        return not (has_unknown and is_position(name))

    sources = _paired_by_values(dict(inputs), dict(outputs), identifies)

    def equal_leaves(pairs: dict[int, int]) -> int:
        return sum(
            len(outputs[at].items() & inputs[source].items()) for at, source in pairs.items()
        )

    # A value that the validator returns for one element is left alone in all others. So if it has
    # kept the order, no pairing has more equal values than that by position.
    in_order = {at: at for at in inputs}
    seems_in_order = len(stored) == len(output) and equal_leaves(in_order) >= equal_leaves(sources)
    if seems_in_order:
        sources = dict(sources.items() & in_order.items())
    elif has_unknown:
        # The validator may have changed a value of one element into that of another.
        exact = {at: each for at, each in sources.items() if not _differ(inputs[each], outputs[at])}
        pairs = [(stored[each], output[at]) for at, each in sorted(sources.items())]
        if exact != sources and not probe.confirms(pairs, stored, path, is_position):
            sources = exact
    can_lose = any(
        inputs[at].keys() - (outputs[at].keys() if seems_in_order else known) - {""}
        for at in inputs.keys() - sources.values()
    )
    if seems_in_order and (not can_lose or probe.keeps_order(stored, output, path, is_position)):
        return stored
    return [
        stored[sources[at]] if at in sources else _lost_source(each) if can_lose else None
        for at, each in enumerate(output)
    ]


def _falls_at(elements: _Unpaired, name: str) -> bool:
    """Whether an element has a lower number at a path than an earlier one."""
    values = (leaves.get(name) for leaves in elements.values())
    numbers = [each for each in values if isinstance(each, (int, float))]
    return numbers != sorted(numbers)


def _differ(one: dict[str, Any], other: dict[str, Any]) -> bool:
    return any(other.get(name, value) != value for name, value in one.items())


def _is_output_of(
    given: Any, expected: Any, found: Any, is_position: Callable[[str], bool]
) -> bool:
    stored, wanted, made = (dict(_leaves(each)) for each in (given, expected, found))
    # Defaults can be random, so only stored values are compared.
    changed = (name for name, _ in wanted.items() - made.items())
    return all(stored.get(name) is None or is_position(name) for name in changed)


def _lost_source(output: Any) -> Any:
    if isinstance(output, list):
        return [_lost_source(each) for each in output]
    inner = output if isinstance(output, dict) else {}
    return {**{key: _lost_source(each) for key, each in inner.items()}, LOST_KEY: True}


class ListProbe:
    """Tells what validators do to a list, by giving them other lists in its place."""

    def __init__(self, stored: Any, validate: Callable[[Any], Any]) -> None:
        self._stored = stored
        self._validate = validate
        self._confirmations = 0
        # Lists whose paths differ only in indexes share an answer, because each costs a validation.
        self._answers: dict[tuple[str | None, ...], Any] = {}

    def keeps_order(
        self, stored: list[Any], output: list[Any], path: Path, is_position: Callable[[str], bool]
    ) -> bool:
        """Whether rotating the input rotates the output."""

        def ask() -> bool:
            other = self._output_for(_rotated(stored), stored, path)
            elements = zip(_rotated(stored), _rotated(output), other)
            return other != output and all(_is_output_of(*each, is_position) for each in elements)

        # Equal elements would show nothing, and a sort leaves them in order.
        return _rotated(output) == output or self._once("keeps_order", path, ask)

    def confirms(
        self,
        pairs: list[tuple[Any, Any]],
        stored: list[Any],
        path: Path,
        is_position: Callable[[str], bool],
    ) -> bool:
        """Whether these stored elements become their partners. False after too many such questions."""
        self._confirmations += 1
        if self._confirmations > _CONFIRMATIONS_MAX:
            return False
        found = self._output_for([given for given, _ in pairs], stored, path)
        return len(found) == len(pairs) and all(
            _is_output_of(*pair, made, is_position) for pair, made in zip(pairs, found)
        )

    def renumbered_names(self, stored: list[Any], output: list[Any], path: Path) -> set[str] | None:
        """The paths at which equal elements get different values. None if a validator rejects them."""

        def ask() -> set[str] | None:
            copies = self._output_for(output[:1] * len(stored), stored, path)
            if len(copies) < 2:
                return None
            one, *others = (dict(_leaves(each)) for each in copies)
            return {name for other in others for name, _ in one.items() - other.items()}

        return self._once("copies", path, ask) if output and len(stored) > 1 else None

    def may_be_position(self, name: str, values: list[Any], stored: list[Any], path: Path) -> bool:
        """Whether the values at a path of the output's elements may come from their positions."""

        def alone() -> list[dict[str, Any]]:
            outputs = (self._output_for([each], stored, path) for each in stored[:_ALONE_MAX])
            return [dict(_leaves(output[0])) for output in outputs if output]

        if len(stored) < 2 or len(set(values)) < len(values):
            return False
        singles = self._once("alone", path, alone)
        if len(singles) >= 2:
            # Elements that are alone all have the first position.
            return name in singles[0] and singles[0][name] == singles[1].get(name)
        if not all(isinstance(each, int) for each in values):
            return False
        steps = {after - before for before, after in zip(values, values[1:])}
        return len(steps) <= 1

    def _once(self, question: str, path: Path, ask: Callable[[], _Answer]) -> _Answer:
        name = (question, *(step if isinstance(step, str) else None for step in path))
        if name not in self._answers:
            self._answers[name] = ask()
        answer: _Answer = self._answers[name]
        return answer

    def _output_for(self, other: list[Any], stored: list[Any], path: Path) -> Sequence[Any]:
        """Empty if a validator rejects the other list."""
        try:
            return list(
                reduce(getitem, path, self._validate(_replaced(self._stored, stored, other)))
            )
        except Exception:
            return []


def _rotated(items: list[Any]) -> list[Any]:
    return items[1:] + items[:1]


def _replaced(value: Any, old: list[Any], new: list[Any]) -> Any:
    if isinstance(value, list):
        return [_replaced(each, old, new) for each in (new if value is old else value)]
    if isinstance(value, dict):
        return {key: _replaced(each, old, new) for key, each in value.items()}
    return value


def _paired_by_values(
    before: _Unpaired, after: _Unpaired, identifies: Callable[[str], bool]
) -> dict[int, int]:
    """The stored position for each position in the output."""
    sources: dict[int, int] = {}

    def pair(source: int, at: int) -> None:
        if source in before and at in after:
            sources[at] = source
            del before[source], after[at]

    for source, at in _agreeing(before, after):
        pair(source, at)
    # The validator has changed a value of each remaining element.
    unique_before = _unique_leaves(before)
    for leaf, at in _unique_leaves(after).items():
        if leaf in unique_before and identifies(leaf[0]):
            pair(unique_before[leaf], at)
    if len(before) == len(after) == 1:
        pair(min(before), min(after))
    return sources


def _agreeing(before: _Unpaired, after: _Unpaired) -> Iterator[tuple[int, int]]:
    """The pairs with equal values wherever both have one. The caller removes each pair."""
    inputs, outputs = _by_shape(before), _by_shape(after)
    if len(inputs) * len(outputs) > _SHAPE_PAIRS_MAX:
        return
    # An element that agrees in more values is the better partner, and then one with fewer others.
    shapes = sorted(product(inputs, outputs), key=lambda x: (-len(x[0] & x[1]), len(x[0])))
    for one, other in shapes:
        paths = list(one & other)
        queues: defaultdict[object, deque[int]] = defaultdict(deque)
        for at in inputs[one]:
            if paths and at in before:
                queues[tuple(before[at][path] for path in paths)].append(at)
        for at in outputs[other]:
            if at in after and (queue := queues[tuple(after[at][path] for path in paths)]):
                yield queue.popleft(), at


def _by_shape(elements: _Unpaired) -> dict[frozenset[str], list[int]]:
    shapes = defaultdict(list)
    for at, leaves in elements.items():
        shapes[frozenset(leaves)].append(at)
    return shapes


def _unique_leaves(elements: _Unpaired) -> dict[tuple[str, Any], int]:
    """The values that only one element has at their path, such as ids."""
    positions = defaultdict(list)
    for at, leaves in elements.items():
        for leaf in leaves.items():
            positions[leaf].append(at)
    return {leaf: at for leaf, (at, *others) in positions.items() if not others}


def _leaves(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    if isinstance(value, (dict, list)) and (value or not path):
        for key, each in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _leaves(each, f"{path}.{key}")
    else:
        yield path, value if value is None or isinstance(value, (int, float)) else str(value)
