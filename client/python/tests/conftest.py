"""Fixtures: one server for all tests, and an empty space for each."""

import os
import re
import subprocess
import sys
import time
import uuid

import pytest
from support import CHECKOUT, admin

import tuplet


@pytest.fixture(scope="session")
def server(tmp_path_factory):
    """The URL in TUPLET_TEST_SERVER, or that of a new server of this checkout."""
    if url := os.environ.get("TUPLET_TEST_SERVER"):
        yield url
        return
    folder = tmp_path_factory.mktemp("server")
    log = folder / "log"
    options = ["--listen=127.0.0.1:0", "--partitions=4", f"--data={folder / 'data'}"]
    command = ["node", CHECKOUT / "server/bin/tuplet.js", "serve", *options]
    with log.open("w") as out, subprocess.Popen(command, stdout=out, stderr=out) as process:
        try:
            while not (serving := re.search(r"serving .*?(127\.0\.0\.1:\d+)\D", log.read_text())):
                if process.poll() is not None:
                    pytest.exit(f"run `npm ci && npm run build` in the checkout\n{log.read_text()}")
                time.sleep(0.05)
            yield f"tuplet://{serving[1]}"
        finally:
            process.kill()


@pytest.fixture(scope="module")
def create_space(server):
    """Creates a space with these quotas, and returns its name. It is dropped after the module."""
    names = []

    def create(name=None, **quotas):
        name = name or f"test-{uuid.uuid4()}"
        admin(server, "CreateSpace", name=name, settings={"quotas": quotas})
        names.append(name)
        return name

    yield create
    for name in names:
        admin(server, "DropSpace", name=name)


@pytest.fixture
async def client(server):
    async with tuplet.connect(server) as client:
        yield client


@pytest.fixture
def space(client, create_space):
    return client.space(create_space())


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
