"""The SDK reads what each release has stored, and writes the bytes and keys of the last release. `stored.txt` has them."""

import os
import subprocess
import sys

import pytest
import recording
import stored_packages
from stored_forms import check_reading, store
from stored_samples import CALLS_BY_PYTHON, MERGES, PYTHON, VALUES, cache, merge

from bellwether_guest._classes import is_same

FORMS, SAMPLES = recording.recorded(), recording.samples()


def forms(kind, samples):
    found = [form for form in FORMS if form.kind == kind and form.sample in samples]
    return pytest.mark.parametrize("form", found, ids=lambda form: f"{form.sample} of {form.release}")


@forms("value", VALUES)
def test_stored_value_is_read_whole(form):
    check_reading(form)


@forms("value", stored_packages.VALUES)
def test_stored_object_of_a_package_is_read_whole(form):
    def is_same_data(read, value):
        # A stored default counts as a field that the model was given.
        return is_same(read, value) or (read == value and repr(read) == repr(value))

    check_reading(form, stored_packages.VALUES, stored_packages.IN_PLAIN_FORM, is_same_data)


@forms("merge", MERGES)
def test_stored_result_of_an_update_is_read_whole(form):
    stored, function, wanted = MERGES[form.sample]
    result = merge(stored, function, wanted)
    store(form)
    assert is_same(cache.get("a", type=wanted), result)


@pytest.mark.parametrize(("kind", "sample"), SAMPLES)
def test_bytes_and_keys_are_those_of_the_last_release(kind, sample):
    expected = {way: form.data for form in FORMS if (form.kind, form.sample) == (kind, sample) for way in form.ways.split()}
    if not expected and sample.removesuffix(f" in {PYTHON}") in CALLS_BY_PYTHON:
        pytest.skip(f"this key was not recorded with {PYTHON}")
    assert recording.written(kind, SAMPLES[kind, sample]) == expected


def test_each_recorded_sample_still_exists():
    assert {(form.kind, form.sample) for form in FORMS if " in Python 3." not in form.sample} <= SAMPLES.keys()


def test_bytes_and_keys_are_the_same_with_the_cbor2_of_a_component():
    code = """
import sys
sys.modules["_cbor2"] = None
import recording, stored_forms
stored_forms.check_values(recording.FILE.read_text("utf-8"))
samples = recording.samples()
for form in recording.recorded():
    for way in form.ways.split() if form[:2] in samples else ():
        assert recording.written(form.kind, {way: samples[form[:2]][way]}) == {way: form.data}, (form, way)
"""
    subprocess.run([sys.executable, "-c", code], cwd=recording.FILE.parent, env={**os.environ, "PYTHONPATH": "guest"}, check=True)
