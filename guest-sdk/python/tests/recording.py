"""Reads `stored.txt`, and runs the samples.

`PYTHONPATH=guest python recording.py RELEASE` adds what the installed SDK stores to that file.
"""

import functools
import sys
import warnings
from pathlib import Path

import stored_packages
from stored_forms import Form, parse
from stored_samples import CALLS, CALLS_BY_PYTHON, CONTENTS, MERGES, PYTHON, VALUES, WRITES, merge

from bellwether_guest import Error, testing
from bellwether_guest._memory import store

FILE = Path(__file__).with_name("stored.txt")
HEADER = """# What the releases have stored. `recording.py` adds to this file. Never change or remove the bytes of a line.
# kind | sample | the first release that wrote these bytes | the ways in which the last release writes them | the bytes, after the key if any
"""
ALL_VALUES = VALUES | stored_packages.VALUES


def recorded():
    return parse(FILE.read_text("utf-8"))


def samples():
    """For each kind and sample, the ways to store it."""
    found = {}
    for kind, ways in (("value", WRITES), ("content", CONTENTS)):
        for name, sample in ALL_VALUES.items():
            found[kind, name] = {way: functools.partial(write, *sample) for way, write in ways.items()}
    calls = CALLS | {f"{name} in {PYTHON}": call for name, call in CALLS_BY_PYTHON.items()}
    found |= {("key", name): {"cached": call} for name, call in calls.items()}
    return found | {("merge", name): {"update": functools.partial(merge, *sample)} for name, sample in MERGES.items()}


def written(kind, ways):
    """The bytes of each way that stores an entry."""
    found = {}
    for way, write in ways.items():
        testing.reset()
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore", RuntimeWarning)
                write()
        except Error:
            continue
        for address, entry in store.entries.items():
            data = entry.value if kind in ("value", "merge") else address.content
            found[way] = f"{address.key} {data.hex()}" if kind == "key" else data.hex()
    return found


def record(release):
    present = samples()
    forms = {(form.kind, form.sample, form.data): form._replace(ways="") if form[:2] in present else form for form in recorded()}
    for (kind, sample), ways in present.items():
        for way, data in written(kind, ways).items():
            form = forms.get((kind, sample, data), Form(kind, sample, release, "", data))
            forms[kind, sample, data] = form._replace(ways=f"{form.ways} {way}".strip())
    FILE.write_text(HEADER + "".join(f"{' | '.join(form)}\n" for form in sorted(forms.values(), key=lambda form: form[:2])), "utf-8")


if __name__ == "__main__":
    record(sys.argv[1])
