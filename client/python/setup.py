"""Adds the errors from the repository. Build the package in a checkout."""

import shutil
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

ROOT = Path(__file__).resolve().parents[2]


class Build(build_py):
    def run(self) -> None:
        shutil.rmtree(self.build_lib, ignore_errors=True)
        super().run()
        shutil.copy(ROOT / "proto/errors.json", Path(self.build_lib, "tuplet"))


setup(cmdclass={"build_py": Build})
