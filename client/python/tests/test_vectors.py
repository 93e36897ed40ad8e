"""The test vectors in proto/vectors, which all languages must pass."""

import asyncio
import json
from datetime import datetime
from typing import Any

from google.protobuf import json_format
from support import CHECKOUT

from tuplet._values import Matcher, Tuple, contains, plain, plain_tuple, tuple_of

TYPES = {
    "KIND_NULL": None,
    "KIND_BOOL": bool,
    "KIND_INT": int,
    "KIND_NUMBER": float,
    "KIND_STRING": str,
    "KIND_BYTES": bytes,
    "KIND_TIMESTAMP": datetime,
    "KIND_LIST": list,
    "KIND_RECORD": dict,
}


def cases(name):
    return json.loads((CHECKOUT / "proto/vectors" / name).read_text())


def test_values_keep_their_bytes():
    for case in cases("stored.json"):
        fields = plain_tuple(Tuple.FromString(bytes.fromhex(case["hex"])))
        assert tuple_of(fields).SerializeToString(deterministic=True).hex() == case["hex"]


def field_of(matcher):
    """A matcher of the vectors, as a Python program writes it."""
    if "any" in matcher:
        return Any
    if "contains" in matcher:
        return contains(*map(field_of, matcher["contains"].get("matchers", [])))
    message = json_format.ParseDict(matcher, Matcher())
    if "actual" in matcher:
        return plain(message.actual)
    return TYPES.get(matcher.get("formal"), message)


async def test_templates_match_as_in_other_languages(space):
    async def check(case):
        matches = 0
        for pattern in case["template"]["alternatives"]:
            rest = (...,) if pattern.get("rest") else ()
            template = (*map(field_of, pattern.get("matchers", [])), *rest)
            matches += await space.count(template)
        assert (matches > 0) == case["matches"], case

    groups = {}
    for case in cases("match.json"):
        groups.setdefault(json.dumps(case["tuple"]), []).append(case)
    for group in groups.values():
        await space.write(plain_tuple(json_format.ParseDict(group[0]["tuple"], Tuple())))
        await asyncio.gather(*map(check, group))
        await space.take((...,))
