"""Runs pip, cargo and the linker."""

from __future__ import annotations

import os
import subprocess
import textwrap
from collections.abc import Mapping
from pathlib import Path

_SHOWN_LINES = 25

# The starts of the variables that an author sets for other crates. They would also reach the cargo that pip runs.
_FOREIGN = ("PYO3_", "CARGO_PROFILE_", "CARGO_TARGET_DIR", "CARGO_BUILD_TARGET", "CARGO_BUILD_BUILD_DIR", "CARGO_TARGET_WASM32")


class Unobtainable(Exception):
    """The build cannot get an extension for WASI. The text has the reason and a remedy."""


def run(title: str, command: list[str], work: Path, variables: Mapping[str, str]) -> None:
    """The tool runs in the root folder, so that no `rust-toolchain.toml` or `.cargo/config.toml` around the project or the cache counts."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(_FOREIGN) and not name.endswith("RUSTFLAGS")}
    environment |= variables
    log = work / "log.txt"
    with log.open("wb") as file:
        try:
            status = subprocess.call(command, cwd=os.sep, env=environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        except OSError as error:
            raise Unobtainable(f"{title} does not start: install {command[0]} ({error.strerror})") from None
    if status != 0:
        end = textwrap.indent("\n".join(log.read_text("utf-8", "replace").splitlines()[-_SHOWN_LINES:]), "    ")
        remedy = "correct what it reports, install a wheel of the package for WASI, or use another package"
        raise Unobtainable(f"{title} has failed: {remedy}. {log} ends with:\n{end}")
