"""Turns ordinary functions into what a component exports. componentize-py finds each export by its name in the module `app`.

Outside a component, exceptions pass through unchanged, so that tests see them.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from typing import Any, ParamSpec, TypeVar

from ._arguments import describe
from ._bindings import IN_COMPONENT, Err
from ._errors import Error
from ._report import print_exception
from ._values import decode_plain, encode

__all__ = ["fallible", "program", "serializer"]

P = ParamSpec("P")
T = TypeVar("T")

_REMEDY = "convert the value to a type that this serializer keeps, or choose the serializer `cbor`"


def fallible(function: Callable[P, T]) -> Callable[P, T]:
    """A decorator for an export that returns `result<_, string>`: the text of an exception becomes the error. It would be a trap otherwise.

    The exception is also printed to standard error, with its stack. `raise Err(text)` of the bindings returns an error without that.
    """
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
            print_exception(error, brief=True)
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
    """`Serializer = serializer(dumps, loads)` exports a serializer of two functions on Python's values. An exception refuses the value.

    A value is also refused if `loads` does not give it back, because a hit would then differ from the miss.
    """

    class Serializer:
        @fallible
        def serialize(self, value: bytes) -> bytes:
            given = decode_plain(value)
            try:
                stored: object = dumps(given)
            except (TypeError, OverflowError) as why:
                # That is how libraries refuse a type. They name it, but know no remedy.
                why.args = (f"{why}: {_REMEDY}",)
                raise
            if not isinstance(stored, (bytes, bytearray)):
                raise TypeError(f"`dumps` returned a {type(stored).__name__}: return bytes")
            read = loads(bytes(stored))
            # Decoded again, because `dumps` may have changed its argument.
            if encode(read) != value and (change := _change(decode_plain(value), read)):
                raise ValueError(f"{change}: {_REMEDY}")
            return bytes(stored)

        @fallible
        def deserialize(self, stored: bytes) -> bytes:
            return encode(loads(stored))

    return Serializer


def _change(given: Any, read: Any, what: str = "value") -> str | None:
    """Names the innermost part that differs in CBOR. The order of maps and sets does not count."""
    if encode(given, canonical=True) == encode(read, canonical=True):
        return None
    parts = []
    if isinstance(given, dict) and isinstance(read, dict):
        lost = zip((key for key in given if key not in read), (key for key in read if key not in given))
        parts = [(*keys, "key") for keys in lost] + [(given[key], read[key], what) for key in given if key in read]
    elif isinstance(given, list) and isinstance(read, (list, tuple)):
        parts = [(*items, what) for items in zip(given, read)]
    how = "changed" if type(given) is type(read) else f"as {type(read).__name__}"
    return next(filter(None, (_change(*part) for part in parts)), f"a {what} of type {type(given).__name__} would come back {how}")


def _succeeds(main: Callable[[], object]) -> bool:
    try:
        main()
        return True
    except SystemExit as end:
        if end.code is not None and not isinstance(end.code, int):
            print(end.code, file=sys.stderr)
        return end.code in (None, 0)
    except Exception as error:  # noqa: BLE001 - it is printed
        print_exception(error, brief=isinstance(error, Error))
    finally:
        # The interpreter of a component never shuts down, which is when Python would do this.
        sys.stdout.flush()
        sys.stderr.flush()
    return False
