"""Gives each instance its own numbers from a `random.Random()` that was created without a seed while the component was built."""

from __future__ import annotations

import functools
import random
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from .._settings import is_building

# By their ids, because a subclass need not be hashable.
_seeded: weakref.WeakValueDictionary[int, random.Random] = weakref.WeakValueDictionary()


def has_seed(generator: random.Random) -> bool:
    """Whether the build has given it a fixed seed or state, so that its numbers follow from the source."""
    return id(generator) in _seeded


@contextmanager
def seeding_in_each_instance() -> Iterator[None]:
    """componentize-py calls `random.seed` at the start of an instance, which reaches only the module's own generator."""
    unseeded: weakref.WeakValueDictionary[int, random.Random] = weakref.WeakValueDictionary()
    kind: Any = random.Random
    seed, setstate, seed_module = kind.seed, kind.setstate, random.seed

    def noted_seed(self: random.Random, a: object = None, version: int = 2) -> None:
        seed(self, a, version)
        if a is None:
            unseeded[id(self)] = self
            _seeded.pop(id(self), None)
        else:
            unseeded.pop(id(self), None)
            _seeded[id(self)] = self

    def noted_setstate(self: random.Random, state: object) -> None:
        setstate(self, state)
        unseeded.pop(id(self), None)
        _seeded[id(self)] = self

    @functools.wraps(seed_module)
    def seed_all(a: Any = None, version: int = 2) -> None:
        seed_module(a, version)
        shared = vars(random)["_inst"]
        if a is None:
            _seeded.pop(id(shared), None)
        else:
            _seeded[id(shared)] = shared
        while unseeded and not is_building():
            seed(unseeded.popitem()[1])

    kind.seed, kind.setstate, random.seed = noted_seed, noted_setstate, seed_all
    try:
        yield
    finally:
        kind.seed, kind.setstate = seed, setstate
