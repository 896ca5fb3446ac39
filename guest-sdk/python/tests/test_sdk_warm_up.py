"""The SDK's own warm-up without a component, because each build takes half a minute. `test_host.py` has the test that needs one."""

import ast
import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from bellwether_guest._snapshot.sdk_warm_up.steps import STEPS
from bellwether_guest._wit import write_bindings

ROOT = Path(__file__).parents[3]
ALL = {step.__name__ for step in STEPS}

pytestmark = pytest.mark.skipif(sys.version_info < (3, 11), reason="the bindings need Python 3.11")


def body_in_a_component(function):
    if function.name == "__exit__":
        return "_, drop, arguments, _ = self.finalizer.detach()\nself.handle = None\ndrop(*arguments)"
    arguments = ", ".join(argument.arg for argument in function.args.args if argument.arg != "cls")
    call = f"result = componentize_py_runtime.call_import(0, [{arguments}])\n"
    has_result = "Raises: `" in (ast.get_docstring(function) or "")
    return call + ("if isinstance(result, Err): raise result\nreturn result.value" if has_result else "return result")


def write_working_bindings(project, imports):
    """Outside a build, componentize-py writes only stubs."""
    shutil.copytree(ROOT / "wit/sync", project / "wit/deps/sync")
    lines = "".join(f"import bellwether:sync/{name}@1.4.0;" for name in imports.split())
    (project / "wit/world.wit").write_text(f"package a:b; world guest {{ {lines} export run: func(); }}")
    write_bindings(project, "guest", project / "bindings", adds_http=False)
    for file in project.glob("bindings/wit_world/imports/*.py"):
        module = ast.parse(f"import componentize_py_runtime\n{file.read_text('utf-8')}")
        for node in ast.walk(module):
            if isinstance(node, ast.FunctionDef) and isinstance(node.body[-1], ast.Raise):
                node.body = ast.parse(body_in_a_component(node)).body
        file.write_text(ast.unparse(module), "utf-8")
    return project / "bindings"


# The comments of a WIT become docstrings of the bindings, with their backslashes.
@pytest.mark.filterwarnings("ignore:.*invalid escape sequence")
@pytest.mark.parametrize(
    ("imports", "steps"),
    [
        ("cache lock", ALL),
        # `cache` brings `lock` with it.
        ("cache", ALL),
        ("lock", {"values", "exports", "locks"}),
        ("", {"values", "exports"}),
    ],
)
def test_sdk_warm_up_does_what_the_world_allows_and_leaves_nothing(tmp_path, imports, steps):
    command = [sys.executable, "-B", Path(__file__).with_name("as_in_a_build.py"), write_working_bindings(tmp_path, imports)]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stderr) == (0, "")
    report = json.loads(ended.stdout)
    assert (set(report["steps"]), report["left"]) == (steps, [])
