"""Turns ordinary functions into what a component exports. componentize-py finds each export by its name in the module `app`.

Outside a component, exceptions pass through unchanged, so that tests see them.
"""

from __future__ import annotations

import functools
import sys
import traceback
from collections.abc import Callable
from typing import Any, ParamSpec, TypeVar

from ._arguments import describe
from ._bindings import IN_COMPONENT, Err
from ._errors import Error
from ._values import decode_plain, encode

__all__ = ["fallible", "program", "serializer"]

P = ParamSpec("P")
T = TypeVar("T")


def fallible(function: Callable[P, T]) -> Callable[P, T]:
    """A decorator for an export that returns `result<_, string>`: the text of an exception becomes the error. It would be a trap otherwise."""
    if not IN_COMPONENT:
        return function

    @functools.wraps(function)
    def export(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return function(*args, **kwargs)
        except Err:
            raise
        except Exception as error:  # noqa: BLE001 - the caller of the export gets it
            why = describe(error)
        raise Err(why)

    return export


def program(main: Callable[[], object]) -> type[Any]:
    """`Run = program(main)` exports `wasi:cli/run`. An exception is printed, and ends the program with status 1. `sys.exit` works as usual."""

    class Run:
        def run(self) -> None:
            if not IN_COMPONENT:
                main()
            elif not _succeeds(main):
                raise Err(None)

    return Run


def serializer(dumps: Callable[[Any], bytes], loads: Callable[[bytes], object]) -> type[Any]:
    """`Serializer = serializer(dumps, loads)` exports a serializer of two functions on Python's values. An exception refuses the value."""

    class Serializer:
        @fallible
        def serialize(self, value: bytes) -> bytes:
            stored: object = dumps(decode_plain(value))
            if not isinstance(stored, (bytes, bytearray)):
                raise TypeError(f"`dumps` returned a {type(stored).__name__}: return bytes")
            return bytes(stored)

        @fallible
        def deserialize(self, stored: bytes) -> bytes:
            return encode(loads(stored))

    return Serializer


def _succeeds(main: Callable[[], object]) -> bool:
    try:
        main()
        return True
    except SystemExit as end:
        if end.code is not None and not isinstance(end.code, int):
            print(end.code, file=sys.stderr)
        return end.code in (None, 0)
    except Error as error:
        print(f"{type(error).__name__}: {error}", file=sys.stderr)
    except Exception:  # noqa: BLE001 - it is printed
        traceback.print_exc()
    finally:
        # The interpreter of a component never shuts down, which is when Python would do this.
        sys.stdout.flush()
        sys.stderr.flush()
    return False
