"""Fixtures: one server for all tests, and an empty space for each."""

import os
import subprocess
import sys
import tempfile
import uuid
from pathlib import Path

import pytest
from support import CHECKOUT

import tuplet
import tuplet.sync
import tuplet.testing
from tuplet._contract import warn_once


@pytest.fixture(scope="session")
def server():
    """The URL in TUPLET_TEST_SERVER, or that of a new server of this checkout."""
    if url := os.environ.get("TUPLET_TEST_SERVER"):
        yield url
        return
    with tuplet.testing.server(["node", CHECKOUT / "server/bin/tuplet.js"]) as url:
        yield url


@pytest.fixture(scope="module")
def create_space(server):
    """Creates a space with these quotas, and returns its name. It is dropped after the module."""
    names = []

    def create(**quotas):
        name = f"test-{uuid.uuid4()}"
        client.admin.create_space(name, **quotas)
        names.append(name)
        return name

    with tuplet.sync.connect(server) as client:
        yield create
        for name in names:
            client.admin.drop_space(name)


@pytest.fixture
async def client(server):
    async with tuplet.connect(server) as client:
        yield client


@pytest.fixture
def space(client, create_space):
    return client.space(create_space())


@pytest.fixture
def folder(monkeypatch):
    """An empty working folder, with the `tuplet` of this checkout on the PATH. A socket fits its path."""
    monkeypatch.setenv("PATH", str(CHECKOUT / "node_modules/.bin"), prepend=os.pathsep)
    with tempfile.TemporaryDirectory(prefix="tuplet-") as path:
        monkeypatch.chdir(path)
        yield Path(path)


@pytest.fixture
def logged(caplog):
    """Returns the warnings so far, also those that an earlier test has already caused."""
    warn_once.cache_clear()
    return lambda: "\n".join(caplog.messages)


@pytest.fixture
def python():
    """Starts Python with these arguments and variables. The process is killed after the test."""
    processes = []

    def start(*args, **env):
        command, env = [sys.executable, *args], {**os.environ, **env}
        processes.append(subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True))
        return processes[-1]

    yield start
    for process in processes:
        with process:
            process.kill()
