"""The structure of the package."""

import ast
from graphlib import TopologicalSorter

from support import CHECKOUT

MODULES = {path.stem: path for path in (CHECKOUT / "client/python/tuplet").glob("*.py")}


def imports_of(path):
    """Also counts imports in functions, and those for type checkers."""
    for node in ast.walk(ast.parse(path.read_text("utf-8"))):
        if isinstance(node, (ast.Import, ast.ImportFrom)):
            source = ["tuplet" if getattr(node, "level", 0) else "", getattr(node, "module", "")]
            for each in node.names:
                package, *inner = ".".join(filter(None, [*source, each.name])).split(".")
                if package == "tuplet":
                    yield inner[0] if inner and inner[0] in MODULES else "__init__"


def test_the_modules_import_each_other_without_a_circle():
    graph = {name: set(imports_of(path)) for name, path in MODULES.items()}
    assert {"_space", "_connection"} <= graph["_client"] and "__init__" in graph["sync"]
    TopologicalSorter(graph).prepare()  # Its error names the circle.
