"""Makes the SDK's common calls in each build, so that no instance repeats the work of a first call.

That work is to import modules, to build converters, to fill the interpreter's caches of types, and to specialise bytecode.
"""

from __future__ import annotations

import gc

from ... import _keys
from .answers import answering
from .steps import STEPS, Step

# The interpreter specialises an instruction after a few runs, and tries again later if the types have varied.
_ROUNDS = 20


def warm_up_sdk() -> list[str]:
    """Returns the names of the steps that have worked. Call it before `app` is imported, when nothing of the author's exists that could run."""
    steps = list(STEPS)
    with answering() as entries, _keys.forgetting_calls():
        for _ in range(_ROUNDS):
            entries.clear()
            steps = [step for step in steps if _works(step)]
    # A collection that is almost due would be due in each instance.
    gc.collect()
    return [step.__name__ for step in steps]


def _works(step: Step) -> bool:
    try:
        step()
    except Exception:  # noqa: BLE001 - a world can lack any interface, and a component works without a warm-up too
        return False
    return True
