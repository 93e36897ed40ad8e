"""What fixtures and tests share."""

import re
from pathlib import Path

import tuplet.sync
from tuplet._contract import message

CHECKOUT = Path(__file__).resolve().parents[3]


def admin(server, method, **fields):
    """Calls a method of the AdminService, for which the package has no functions."""
    request = message(f"tuplet.v1.{method}Request")(**fields)
    answer = message(f"tuplet.v1.{method}Response")
    path = f"/tuplet.v1.AdminService/{method}"
    with tuplet.sync.connect(server) as client:
        return client._wait(client._client._send(path, request, answer))


def examples(page, info):
    """The code blocks of a page that begin with ```info, each with its output if the page shows one."""
    block = rf"^```{info}\n(.*?)^```\n(?:\n```text output\n(.*?)^```)?"
    found = re.findall(block, (CHECKOUT / page).read_text("utf-8"), re.M | re.S)
    assert found, f"{page} has no block ```{info}"
    return found
