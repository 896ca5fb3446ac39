"""The message of a class that refuses an entry can have the stored value. Neither the SDK's error nor its traceback shows that message."""

import enum
import traceback
from dataclasses import make_dataclass
from datetime import timedelta
from typing import Annotated

import pydantic
import pytest
from cases import cache
from pydantic_core import PydanticCustomError

from bellwether_guest import DecodeError, EncodeError

SECRET = "hunter2"
ERRORS = [ValueError, TypeError, AssertionError, KeyError, lambda text: PydanticCustomError("unknown", "{text}", {"text": text})]


def classes(error):
    def check(text):
        if text == SECRET:
            raise error(text)
        return text

    def check_record(self, _=None):
        check(self.plan)

    class Late(pydantic.BaseModel):
        plan: str
        model_post_init = check_record

    class Plan(enum.Enum):
        FREE = "free"
        _missing_ = staticmethod(check)

    record = make_dataclass("Record", [("plan", str)], namespace={"__post_init__": check_record})
    field = Annotated[str, pydantic.BeforeValidator(check)], ...
    validated = pydantic.dataclasses.dataclass(make_dataclass("Validated", [], bases=(record,)))
    return {
        "dataclass": record,
        "union": record | int,
        "enum": make_dataclass("Seat", [("plan", Plan)]),
        "model_post_init": Late,
        "validated dataclass": validated,
        "validator": pydantic.create_model("Model", plan=field),
    }


def assert_hides(caught):
    assert SECRET not in "".join(traceback.format_exception(caught.value))


@pytest.mark.parametrize("error", ERRORS)
@pytest.mark.parametrize("name", classes(ValueError))
def test_error_does_not_show_the_message_of_a_class(name, error):
    wanted = classes(error)[name]
    # Validators get an entry in the exact form as input.
    cache.set("a", {"plan": SECRET, "wait": timedelta(1)})
    with pytest.raises(DecodeError) as caught:
        cache.get("a", type=wanted)
    assert_hides(caught)


@pytest.mark.parametrize("name", ["dataclass", "union", "model_post_init", "validated dataclass"])
@pytest.mark.parametrize("holder", [lambda kind: make_dataclass("A", [("one", kind)]), lambda kind: pydantic.create_model("A", one=(kind, ...))])
def test_reads_updates_and_computations_name_the_field(name, holder):
    wanted, value = holder(classes(ValueError)[name]), {"one": {"plan": SECRET}}
    cache.set("a", value)
    with pytest.raises(DecodeError, match="`one") as caught:
        cache.get("a", type=wanted)
    assert_hides(caught)
    with pytest.raises(EncodeError, match="`one") as caught:
        cache.update("b", lambda _: value, type=wanted)
    assert_hides(caught)
    with pytest.warns(RuntimeWarning, match="`one") as warned:
        assert cache.get_or_compute("b", lambda: value, type=wanted) == value
    assert SECRET not in str(warned[0].message)


def test_error_has_the_class_and_the_stack_of_the_exception():
    cache.set("a", {"plan": SECRET})
    with pytest.raises(DecodeError, match="`check` raised KeyError") as caught:
        cache.get("a", type=classes(KeyError)["dataclass"])
    assert "raise error(text)" in "".join(traceback.format_exception(caught.value))
