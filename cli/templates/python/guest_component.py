"""A program that greets Ann. The greeting is computed once, for all programs with the same store."""

import sys

from componentize_py_types import Err
from wit_world import exports
from wit_world.imports import cache

from greeting import decode, encode, greeting


def cached_greeting(name: str) -> str:
    """If the greeting is missing, one caller gets the vacancy and computes it. The others wait in `lookup`."""
    greetings = cache.Cache.open("greetings", None)
    while True:
        match greetings.lookup(name, None, 30_000):
            case cache.Found_Hit(cbor):
                return decode(cbor)
            case cache.Found_Vacant(vacancy):
                # After an exception, leaving the block passes the vacancy to the next caller.
                with vacancy:
                    text = greeting(name)
                    vacancy.fill(encode(text), 3_600_000)
                return text
            case cache.Found_Busy():
                continue  # Another caller is still computing it.


class Run(exports.Run):
    def run(self) -> None:
        try:
            print(cached_greeting("Ann"))
        except Err as why:
            # An error that nobody catches ends the program without a word. All have a text, except for that of a lost lock.
            print(getattr(why.value, "value", why.value), file=sys.stderr)
            raise Err(None) from why
