"""Starts a real server in a temporary folder, for the tests of a program."""

import re
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from ._folder import find_command

_START_SECONDS = 60


@contextmanager
def server(command: Sequence[str | Path] = ("tuplet",)) -> Iterator[str]:
    """Runs an empty server on a free port, and yields its URL. `command` starts the `tuplet` program."""
    program = find_command(command[0])
    with tempfile.TemporaryDirectory(prefix="tuplet-") as folder:
        log, end = Path(folder, "log"), time.monotonic() + _START_SECONDS
        # Tags and keys are in several partitions, as in a large cluster.
        options = ["serve", "--listen=127.0.0.1:0", "--partitions=4", "--spread-keys"]
        options.append(f"--data={folder}/data")
        with log.open("w") as out:
            # Node.js would make the input that it shares with this process non-blocking.
            process = subprocess.Popen(
                [program, *command[1:], *options], stdin=subprocess.DEVNULL, stdout=out, stderr=out
            )
        try:
            while not (serving := re.search(r"serving .*?(127\.0\.0\.1:\d+)\D", log.read_text())):
                if process.poll() is not None or time.monotonic() > end:
                    raise RuntimeError(f"the server did not start:\n{log.read_text()}")
                time.sleep(0.05)
            yield f"tuplet://{serving[1]}"
        finally:
            process.terminate()
            process.wait()
