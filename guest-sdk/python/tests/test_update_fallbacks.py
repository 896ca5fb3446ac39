"""An update does not store what a class has put in the place of stored data."""

import copy
import re
from dataclasses import dataclass, field, make_dataclass, replace

import pydantic
import pytest
from cases import cache
from test_shared_updates import Plan

from bellwether_guest import EncodeError

pytestmark = pytest.mark.filterwarnings("error")


@dataclass
class Account:
    plan: str | None
    n: int = 0

    def __post_init__(self):
        if self.plan not in ("free", "pro"):
            self.plan = "free"


@dataclass
class Filtered:
    tags: list[str]
    n: int = 0

    def __post_init__(self):
        self.tags = sorted(tag for tag in self.tags if tag != "team")


class FilteredInPlace(Filtered):
    def __post_init__(self):
        self.tags[:] = [tag for tag in self.tags if tag != "team"]


@dataclass
class Sized:
    tags: list[str]
    size: int = field(init=False)

    def __post_init__(self):
        self.size = len(self.tags)


@dataclass
class Contact:
    mail: str

    def __post_init__(self):
        self.mail = self.mail.strip().lower()


class Model(pydantic.BaseModel):
    plan: str
    n: int = 0

    @pydantic.field_validator("plan")
    @classmethod
    def known(cls, plan):
        return plan if plan == "pro" else "free"


Validated = pydantic.dataclasses.dataclass(make_dataclass("Validated", [], bases=(Account,)))
Seat = make_dataclass("Seat", [("plan", Plan)], frozen=True)
Offer = make_dataclass("Offer", [("plan", Plan), ("plans", set[Plan])])
TEAM, TAGS = {"plan": "team", "n": 0}, {"tags": ["a", "team"], "n": 0}


def copied(old):
    return replace(old, n=1)


def counted(old):
    old.n = 1
    return old


def downgraded(old):
    old.plan = "free"
    return old


@pytest.mark.parametrize(
    ("stored", "function", "wanted", "path"),
    [
        (TEAM, copied, Account, "plan"),
        (TEAM, copied, Validated, "plan"),
        (TEAM, lambda old: Model(plan=old.plan, n=1), Model, "plan"),
        ([TEAM], lambda old: [copied(old[0])], list[Account], "[].plan"),
        (TAGS, copied, Filtered, "tags"),
        (TAGS, lambda old: Filtered([*old.tags, "b"]), Filtered, "tags"),
        (TAGS, counted, FilteredInPlace, "tags"),
        (["team"], lambda old: old | {Plan.PRO}, set[Plan], "[]"),
        ({"team", "free"}, lambda old: old | {Plan.PRO}, frozenset[Plan], "[]"),
        ([{"plan": "team"}], lambda old: old | {Seat(Plan.PRO)}, set[Seat], "[].plan"),
        ({"team": 1, "free": 2}, lambda old: old | {Plan.PRO: 3}, dict[Plan, int], "*"),
    ],
)
def test_update_that_would_store_a_fallback_fails_unless_it_replaces(stored, function, wanted, path):
    cache.set("a", stored)
    with pytest.raises(EncodeError, match=f"`{re.escape(path)}`.*`replace=True`") as caught:
        cache.update("a", function, type=wanted)
    assert "team" not in str(caught.value) and cache.get("a") == stored
    assert cache.update("a", function, type=wanted, replace=True) == cache.get("a", type=wanted)


@pytest.mark.parametrize(
    ("stored", "function", "wanted", "result"),
    [
        (TEAM, counted, Account, TEAM | {"n": 1}),
        (TEAM, lambda old: counted(copy.deepcopy(old)), Account, TEAM | {"n": 1}),
        (TEAM, lambda old: old.model_copy(update={"n": 1}), Model, TEAM | {"n": 1}),
        (TEAM, downgraded, Account, {"plan": "free", "n": 0}),
        (TEAM, lambda old: replace(old, plan="pro"), Account, {"plan": "pro", "n": 0}),
        ({"plan": "pro"}, lambda old: replace(old, plan="free"), Account, {"plan": "free", "n": 0}),
        ({"plan": None}, copied, Account, {"plan": "free", "n": 1}),
        ([TEAM], lambda old: [*old, Account("free")], list[Account], [TEAM, {"plan": "free", "n": 0}]),
        ([TEAM, {"plan": "free", "n": 0}], lambda old: old[1:], list[Account], [{"plan": "free", "n": 0}]),
        (TAGS, counted, Filtered, TAGS | {"n": 1}),
        ({"mail": " Ann@example.com"}, replace, Contact, {"mail": "ann@example.com"}),
        ({"tags": ["b", "a"]}, copied, Filtered, {"tags": ["a", "b"], "n": 1}),
        ({"tags": ["a"], "size": 9}, replace, Sized, {"tags": ["a"], "size": 1}),
        (["team", "pro"], lambda old: old - {Plan.FREE}, set[Plan], ["pro"]),
        ({"plan": "team", "plans": ["free"]}, lambda old: replace(old, plan=Plan.PRO), Offer, {"plan": "pro", "plans": ["free"]}),
        ({"plan": "free", "plans": ["team"]}, lambda old: replace(old, plan=Plan.PRO), Offer, {"plan": "pro", "plans": ["team"]}),
        ({"team": 1}, lambda old: old | {Plan.PRO: 3}, dict[Plan, int], {"team": 1, "pro": 3}),
    ],
)
def test_update_that_stores_no_fallback_succeeds(stored, function, wanted, result):
    cache.set("a", stored)
    cache.update("a", function, type=wanted)
    assert cache.get("a") == result
