"""Fails the build if the top of a project's module draws a random value. All instances would share it, and the component's file would show it."""

from __future__ import annotations

import functools
import os
import random
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

from .._errors import InvalidError
from .patching import patched, replace_everywhere
from .seeds import has_seed

_PROBLEM = (
    "a random value is drawn while the component is built, so all instances would share it, and every reader of the file could see it: "
    "draw it in a function, or take a secret from `setting`. If the value may be public, add --shared-random to the last line of build.sh"
)


@contextmanager
def refusing_random_values(project: str) -> Iterator[None]:
    """`project` is the folder of the author's modules. Enter it within `seeding_in_each_instance`, which knows the seeds."""
    is_watching = True

    def is_own(frame: FrameType | None) -> bool:
        return frame is not None and frame.f_code.co_filename.startswith(f"{project}/")

    def asks_for_a_secret(*_: object) -> bool:
        """A library can draw one for the project. What it draws while it is imported is its own."""
        return is_own(next((frame for frame in _callers() if is_own(frame) or frame.f_code.co_name == "<module>"), None))

    def asks_for_a_number(generator: random.Random) -> bool:
        """Libraries use these for delays and names, which are no secrets."""
        caller = next((frame for frame in _callers() if frame.f_globals.get("__name__") != "random"), None)
        return not has_seed(generator) and is_own(caller)

    def guarded(draw: Callable[..., Any], is_refused: Callable[..., bool]) -> Callable[..., Any]:
        @functools.wraps(draw)
        def guard(*arguments: Any, **options: Any) -> Any:
            # An object can keep this function beyond the build.
            if is_watching and is_refused(*arguments[:1]):
                raise InvalidError(_PROBLEM)
            return draw(*arguments, **options)

        return guard

    # The module's other functions draw through these two methods.
    names, shared = ("random", "getrandbits"), vars(random)["_inst"]
    guards = {vars(random)[name]: guarded(vars(random)[name], lambda *_: asks_for_a_number(shared)) for name in names}
    guards[os.urandom] = guarded(os.urandom, asks_for_a_secret)
    replace_everywhere(guards)
    try:
        with patched(random.Random, **{name: guarded(getattr(random.Random, name), asks_for_a_number) for name in names}):
            yield
    finally:
        is_watching = False
        replace_everywhere({guard: draw for draw, guard in guards.items()})


def _callers() -> Iterator[FrameType]:
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        if frame.f_globals is not globals():
            yield frame
        frame = frame.f_back
