"""`open`, and programs that share a folder."""

import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest
from support import CHECKOUT

import tuplet
import tuplet.sync
from tuplet import TupletError


@pytest.fixture
def program(folder, python):
    """Runs code in another program, which has opened the folder as `space`."""

    def start(code):
        # With this lease, only its lock can end its sessions during a test.
        opening = "space = tuplet.sync.open('./data', session_lease=3600)"
        process = python("-uc", f"import os, time, tuplet.sync\n{opening}\nprint('open')\n{code}")
        assert process.stdout.readline() == "open\n"
        return process

    return start


def children(folder):
    """The process ids of the commands that keep a folder open."""
    lines = subprocess.check_output(["ps", "-Aww", "-o", "pid=,args="], text=True).splitlines()
    return [int(line.split()[0]) for line in lines if f"open-process {folder.resolve()}/" in line]


def wait_until_closed(folder):
    while children(folder):
        time.sleep(0.05)


async def test_a_folder_keeps_its_tuples_and_is_free_after_close(folder):
    async with tuplet.open("./data") as space:
        await space.write(("job", 1))
        assert await space.client.space("default").count() == 1
    assert children(folder) == []
    with tuplet.sync.open(Path("data")) as space:
        assert space.take_if_exists(("job", int)) == ("job", 1)
    assert children(folder) == []


async def test_a_node_that_was_killed_starts_again(folder):
    async with tuplet.open("./data") as space:
        await space.write(("job", 1))
        os.kill(*children(folder), signal.SIGKILL)
        assert await space.take(("job", int)) == ("job", 1)
    assert children(folder) == []


async def test_a_url_gives_the_space_default(server):
    space = await tuplet.open(server)
    assert (space.name, await space.count(("never written",))) == ("default", 0)
    await space.close()


def test_python_and_typescript_programs_take_over_from_each_other(program, folder):
    code = f"""const space = await (await import('tuplet')).open('{folder}/data');
        await space.write(['from', 'typescript']);
        await space.take(['end']);"""
    first = program("time.sleep(600)")
    typescript = subprocess.Popen(["node", "--input-type=module", "-e", code], cwd=CHECKOUT)
    try:
        second = program("space.read(('from', 'typescript')); print('got'); time.sleep(600)")
        assert second.stdout.readline() == "got\n"
        first.kill()
        second.kill()
        wait_until_closed(folder)
        with tuplet.sync.connect("./data") as client:
            client.space("default").write(("from", "python"))
        with tuplet.sync.open("./data") as space:
            typescript.kill()
            typescript.wait()
            assert space.count(("from", str)) == 2
    finally:
        typescript.kill()


@pytest.mark.parametrize(
    "work",
    [
        "space.claim(('job',)); print('busy')",
        "space.worker(('job',), lambda claim: print('busy') or time.sleep(600))",
        # The forked process lives until the test closes its output.
        "space.claim(('job',))\nif os.fork() == 0:\n  while True: print('busy'); time.sleep(0.2)",
    ],
)
def test_a_killed_program_ends_its_node_and_loses_its_job_at_once(program, folder, work):
    killed = program(f"space.write(('job',))\n{work}\ntime.sleep(600)")
    assert killed.stdout.readline() == "busy\n"
    killed.kill()
    wait_until_closed(folder)
    with tuplet.sync.open("./data") as space:
        assert space.claim(("job",), wait=30).crashes == 1


def test_the_node_outlasts_the_signals_that_end_its_program(folder):
    with tuplet.sync.open("./data") as space:
        [child] = children(folder)
        assert os.getpgid(child) != os.getpgrp()
        os.kill(child, signal.SIGINT)
        os.kill(child, signal.SIGTERM)
        space.write(("job",))
        assert children(folder) == [child]


def test_errors_of_the_node_reach_the_caller(folder):
    (folder / "notes.txt").write_text("mine")
    with pytest.raises(TupletError, match="notes.txt"):
        tuplet.sync.open(folder)
    with pytest.raises(TupletError, match="memoryBytes must be at least"):
        tuplet.sync.open("./data", memory_bytes=1)
    with pytest.raises(ValueError, match="use a shorter path"):
        tuplet.sync.open("./" + "long" * 30)
    with pytest.raises(ValueError, match="a folder such as ./data"):
        tuplet.sync.open("localhost:7447")


def test_without_the_command_a_program_can_only_join(program, folder, monkeypatch, logged):
    serving = program("time.sleep(600)")
    with monkeypatch.context() as without:
        without.setenv("PATH", str(folder))
        with pytest.raises(FileNotFoundError, match="npm install --global ./tuplet.tgz"):
            tuplet.sync.open("./other")
        with tuplet.sync.open("./data") as space:
            assert space.count() == 0
    assert "cannot take over" in logged()
    serving.kill()
    wait_until_closed(folder)


def test_the_command_can_be_in_node_modules_of_a_parent(folder, monkeypatch):
    (project := folder / "project").mkdir()
    (project / "node").symlink_to(shutil.which("node"))
    (folder / "node_modules").symlink_to(CHECKOUT / "node_modules")
    monkeypatch.chdir(project)
    monkeypatch.setenv("PATH", str(project))
    with tuplet.sync.open("./data") as space:
        assert space.count() == 0
