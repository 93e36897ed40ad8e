"""What mypy and pyright see in the package, and in a program that uses it."""

import re
import subprocess
import sys

import pytest
from support import CHECKOUT

PROJECT = CHECKOUT / "client/python"
PROGRAM = "tests/typed_program.py"


@pytest.mark.parametrize("checker", ["mypy", "pyright"])
def test_a_checker_finds_the_mistakes_of_a_program_and_no_others(checker, tmp_path):
    options = {
        "mypy": ["--strict", f"--cache-dir={tmp_path}"],
        "pyright": [f"--pythonpath={sys.executable}"],
    }
    command = [sys.executable, "-m", checker, *options[checker], "tuplet", PROGRAM]
    run = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True)
    found = re.findall(r"(\w+/\w+\.py):(\d+)(?::|:\d+ -) (?:error|warning)", run.stdout)
    lines = enumerate((PROJECT / PROGRAM).read_text("utf-8").splitlines(), 1)
    mistakes = {(PROGRAM, str(number)) for number, line in lines if line.endswith("# mistake")}
    assert set(found) == mistakes, run.stdout + run.stderr
