"""The package as its users get it: its installation, and the examples of its pages."""

import json
import shutil
import subprocess
import sys

import pytest
from support import CHECKOUT, examples


@pytest.mark.parametrize("source", ["folder", "sdist"])
def test_a_copy_installs_without_the_repository(source, tmp_path):
    def run(*args, cwd):
        return subprocess.check_output([sys.executable, *args], cwd=cwd, text=True)

    copy, target = tmp_path / "copy", tmp_path / "installed"
    built = shutil.ignore_patterns(".*", "build", "*.egg-info", "__pycache__")
    package = shutil.copytree(CHECKOUT / "client/python", copy, ignore=built)
    if source == "sdist":
        run("-c", "from setuptools import build_meta; build_meta.build_sdist('dist')", cwd=copy)
        [package] = copy.glob("dist/*.tar.gz")
    options = ["--no-deps", "--no-index", "--no-build-isolation", "--target", target]
    run("-m", "pip", "install", *options, package, cwd=tmp_path)

    program = "import tuplet; print(tuplet.__file__, tuplet.TupletError('DEADLINE', '').code)"
    assert run("-c", program, cwd=target) == f"{target}/tuplet/__init__.py DEADLINE_EXCEEDED\n"
    version = json.loads((CHECKOUT / "client/package.json").read_text())["version"]
    # PEP 440 spells a development version in its own way.
    version = version.replace("-dev", ".dev0").replace("-rc.", "rc")
    assert (target / f"tuplet-{version}.dist-info").exists()


@pytest.mark.parametrize(
    ("page", "info"),
    [("client/python/README.md", "py run"), ("docs/guides/other-languages.md", "py")],
)
def test_examples_print_what_their_page_shows(page, info, server, create_space, python, folder):
    for number, (code, output) in enumerate(examples(page, info)):
        code = code.replace("tuplet://localhost:7447", server).replace("./data", f"./{number}")
        example = python("-c", code.replace('"default"', repr(create_space())))
        assert (example.stdout.read(), example.wait()) == (output, 0), code
