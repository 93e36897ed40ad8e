"""Keeps a data folder open: a child process runs its node, or stands by (decision 0026)."""

import asyncio
import json
import os
import secrets
import shutil
import socket
import subprocess
import threading
import time
from pathlib import Path
from typing import IO, Any

from ._contract import TupletError, log

# `close` waits this long for the node, which then finishes alone.
_STOP_SECONDS = 10
_POLL_SECONDS = 0.01
_RESTART_SECONDS = 1
_INSTALL = (
    "run `npm ci && npm run packages` in a checkout of Tuplet, and then"
    " `npm install --global ./tuplet.tgz` in its folder build/packages"
)


def find_command(name: str | Path = "tuplet") -> str:
    """Searches the PATH, and `node_modules/.bin` from here upwards. Raises FileNotFoundError."""
    local = (str(each / "node_modules/.bin") for each in (Path.cwd(), *Path.cwd().parents))
    if found := shutil.which(name, path=os.pathsep.join([*os.get_exec_path(), *local])):
        return str(found)
    raise FileNotFoundError(f"cannot find the command {name}; to install Tuplet, {_INSTALL}")


class Folder:
    """A folder of `tuplet.open`. `options` are those of `open` in TypeScript."""

    def __init__(self, path: str | os.PathLike[str], options: dict[str, Any]) -> None:
        self.path = os.path.abspath(path)
        self._options = options
        self._child: subprocess.Popen[bytes] | None = None
        # The child's input and the lock. The kernel also closes them if this process is killed.
        self._files: list[IO[bytes]] = []
        self._is_released = False

    async def open(self) -> int:
        """Waits until a node serves the folder. Returns the number of this program's lock, or 0.

        Call `close` also after an error.
        """
        try:
            command = find_command()
        except FileNotFoundError as error:
            if not self._is_served():
                raise
            log.warning("this program cannot take over the node of %s: %s", self.path, error)
        else:
            await self._start(command)
        try:
            return self._lock()
        except OSError:
            return 0  # Sessions without a lock still have their leases.

    async def close(self) -> None:
        """Frees the folder."""
        self.release()
        end = time.monotonic() + _STOP_SECONDS
        # This needs no thread, which Python would refuse as it exits.
        while self._child and self._child.poll() is None and time.monotonic() < end:
            await asyncio.sleep(_POLL_SECONDS)

    def release(self) -> None:
        """Lets go of the node and the lock. After a fork, they belong to the parent alone."""
        self._is_released = True
        while self._files:
            self._files.pop().close()

    def _spawn(self, command: str) -> bytes:
        """Starts the child, and returns its first line."""
        arguments = [command, "open-process", self.path, json.dumps(self._options)]
        # In a session of its own, Ctrl+C and Ctrl+Z do not reach it.
        child = self._child = subprocess.Popen(
            arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
        )
        assert child.stdin and child.stdout
        self._files = [*(each for each in self._files if not each.closed), child.stdin]
        if self._is_released:
            self.release()
        with child.stdout:
            line = child.stdout.readline()
        if line != b"{}\n":
            child.stdin.close()
        return line

    def _supervise(self, command: str) -> None:
        """Replaces a child that was killed, or cannot open the folder again."""
        while (child := self._child) and child.stdin:
            child.wait()
            child.stdin.close()
            time.sleep(_RESTART_SECONDS)
            if self._is_released:
                return
            # An empty folder would lack the program's definitions.
            if Path(self.path, "socket").exists() and self._spawn(command) != b"{}\n":
                log.warning("cannot open %s again; still trying", self.path)

    async def _start(self, command: str) -> None:
        line = await asyncio.to_thread(self._spawn, command)
        if not line.startswith(b"{"):
            text = f"{command} has ended without opening {self.path}"
            fix = f"Check its error output. If it is too old, {_INSTALL}."
            raise TupletError("CONNECTION_LOST", text, fix)
        if failure := json.loads(line):
            error = TupletError(
                failure["reason"], failure["message"], "Then open the folder again."
            )
            error.definite, error.retryable = True, False
            raise error
        threading.Thread(target=self._supervise, args=(command,), daemon=True).start()

    def _is_served(self) -> bool:
        with socket.socket(socket.AF_UNIX) as probe:
            return probe.connect_ex(f"{self.path}/socket/grpc") == 0

    def _lock(self) -> int:
        """Ends the sessions with this process, like `ProgramLock` of the server (semantics 4.34)."""
        import fcntl  # Windows lacks it, but can connect to a server.

        # Lower numbers belong to the node.
        number = 2 + secrets.randbelow(2**48 - 2)
        path = Path(self.path, "socket", f"program-{number}")
        # A node must never see the file without its lock.
        draft = path.with_suffix(".new")
        draft.touch(0o600, exist_ok=False)
        self._files.append(file := draft.open("rb"))
        # Root can use the folder of another user, whose node must be able to open the file.
        if (owner := path.parent.stat()).st_uid != os.geteuid():
            os.chown(draft, owner.st_uid, owner.st_gid)
        fcntl.flock(file, fcntl.LOCK_EX)
        draft.rename(path)
        os.fsync(file)  # After a power failure, a missing file would prove nothing.
        return number
