"""What fixtures and tests share."""

import re
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[3]


def examples(page, info):
    """The code blocks of a page that begin with ```info, each with its output if the page shows one."""
    block = rf"^```{info}\n(.*?)^```\n(?:\n```text output\n(.*?)^```)?"
    found = re.findall(block, (CHECKOUT / page).read_text("utf-8"), re.M | re.S)
    assert found, f"{page} has no block ```{info}"
    return found
