"""An update does not store what a class has put in the place of stored data."""

import copy
import re
from dataclasses import dataclass, field, make_dataclass, replace
from datetime import timedelta
from typing import Any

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


@dataclass
class Limits:
    limits: dict[str, Any]
    n: int = 0
    days: int = 3

    def __post_init__(self):
        self.days = self.limits.pop("days", self.days)
        self.limits.pop("team", None)
        self.limits.get("inner", {}).pop("team", None)
        if "plan" in self.limits:
            self.limits["plan"] = "free"
        if "Max" in self.limits:
            self.limits["max"] = self.limits.pop("Max")
        self.limits.setdefault("min", 1)


@dataclass
class Owner:
    rows: list[make_dataclass("Row", [("plan", str)])]
    n: int = 0

    def __post_init__(self):
        for row in self.rows:
            row.plan = "free"


@dataclass
class Retries:
    most: int

    def __post_init__(self):
        self.most = self.most or 3


@dataclass
class Outer:
    inner: Limits
    n: int = 0

    def __post_init__(self): ...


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
        ({"limits": {"team": 3}}, counted, Limits, "limits"),
        ({"limits": {"team": None}}, counted, Limits, "limits"),
        ({"limits": {"team": []}}, copied, Limits, "limits"),
        ({"limits": {"plan": "team"}}, counted, Limits, "limits"),
        ({"limits": {"Max": 5}}, counted, Limits, "limits"),
        ({"limits": {"inner": {"team": 5}}}, counted, Limits, "limits"),
        ({"rows": [{"plan": "team"}]}, counted, Owner, "rows"),
        ({"mail": "Ann@example.com"}, replace, Contact, "mail"),
        ({"mail": " ann@example.com"}, replace, Contact, "mail"),
        ({"most": 0}, replace, Retries, "most"),
        (TEAM | {"wait": timedelta(1)}, counted, Account, "plan"),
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
        ({"limits": {"max": 5}}, counted, Limits, {"limits": {"max": 5, "min": 1}, "n": 1, "days": 3}),
        ({"limits": {"plan": None, "days": 9}}, copied, Limits, {"limits": {"plan": "free", "min": 1}, "n": 1, "days": 9}),
        ({"inner": {"limits": {"days": 9}}}, counted, Outer, {"inner": {"limits": {"min": 1}, "n": 0, "days": 9}, "n": 1}),
        ([{"limits": {"team": 1}}], lambda old: old[1:], list[Limits], []),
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


def test_optional_record_of_the_exact_form_moves_its_data_once():
    kind = make_dataclass("Loose", [("limits", Any)], bases=(Limits,))
    cache.set("a", {"limits": {"days": 9}, "wait": timedelta(1)})
    assert cache.get("a", type=kind | None).days == 9


@pytest.mark.parametrize(("kind", "copy_of"), [(Account, copied), (Validated, copied), (Model, lambda old: Model(plan=old.plan, n=1))])
def test_copy_of_an_object_of_the_exact_form_stores_no_fallback(kind, copy_of):
    team, wanted = kind(plan="pro"), list[kind | timedelta]
    team.plan = "team"
    cache.set("a", [team, kind(plan="free"), timedelta(1)])
    with pytest.raises(EncodeError, match=r"`\[\]\.plan`"):
        cache.update("a", lambda old: [copy_of(old[0]), *old[1:]], type=wanted)
    cache.update("a", lambda old: [counted(old[0]), copy_of(old[1]), old[2]], type=wanted)
    assert [(record.plan, record.n) for record in cache.get("a", type=wanted)[:2]] == [("team", 1), ("free", 1)]
    assert cache.update("a", lambda old: old[1:], type=wanted)[0].plan == "free"
