"""What the rest of the SDK knows of a warm-up. Only a build with `--warm-up` loads the code that runs one, in `_snapshot/warm_up`."""

from __future__ import annotations

from ._errors import InvalidError

is_running = False

# They fail the build even if the application catches them, because it may keep what it has used instead.
refusals: list[InvalidError] = []


def refusal(text: str) -> InvalidError:
    refusals.append(error := InvalidError(text))
    return error
