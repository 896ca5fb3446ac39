"""To a reader of the same type, an update is a `get` and a `set`. Two entries take the same seeded steps, one in each way."""

import copy
import enum
import random
from dataclasses import InitVar, dataclass, field, replace
from datetime import timedelta
from typing import Any, ClassVar, Literal, TypedDict

import pytest
from cases import cache

from bellwether_guest import Cache


class World:
    day = 0
    serial = 0


def today():
    return World.day


def next_serial():
    World.serial += 1
    return World.serial


class Plan(enum.Enum):
    FREE = "free"

    @classmethod
    def _missing_(cls, _):
        return cls.FREE


@dataclass
class Defaults:
    count: int
    began: int = field(default_factory=today)
    serial: int = field(default_factory=next_serial)
    plan: Plan = Plan.FREE


@dataclass
class Filled:
    count: int
    began: int | None = None
    ends: int = field(init=False)

    def __post_init__(self):
        self.began = self.began or today()
        self.ends = today() + 30


@dataclass
class Folded:
    count: int
    name: str = ""
    bonus: InitVar[int] = 0
    title: InitVar[str | None] = None
    plan: ClassVar[str] = "none"

    def __post_init__(self, bonus, title):
        self.count += bonus
        self.name = title or self.name


@dataclass
class Normalised:
    count: int
    title: str = "None"
    days: list[int] = field(default_factory=list)
    extras: Any = field(default_factory=dict)

    def __post_init__(self):
        self.title = self.title.lower()
        self.days += [self.extras.pop("day", 0), today()]
        self.days[:] = sorted(set(self.days))
        self.extras.setdefault("seen", today())


@dataclass
class Derived:
    count: int

    def __post_init__(self):
        self.due = self.count + today()

    def __repr__(self):
        return f"Derived({self.count}, {self.due})"


def holder_of(kind):
    @dataclass
    class Holder:
        one: kind
        rows: list[kind]
        named: dict[str, kind | None]
        pair: tuple[int, kind]
        wait: timedelta | None = None

        def __post_init__(self):
            self.rows.sort(key=lambda row: row.count)

    return Holder


def stored_record(dice, number):
    """The thousands of `count` tell which unknown field belongs to the record."""
    optional = {"began": dice.choice([-1, -2]), "plan": "trial", "bonus": 10, "title": "Ann", "days": [9, 0, 9], "extras": {"day": 77}}
    return {"unknown": number, "count": 1000 * number} | dict(dice.sample(list(optional.items()), dice.randrange(5)))


def step(old, seed):
    dice = random.Random(seed)
    record = dice.choice([old.one, *old.rows, *old.named.values(), old.pair[1]])
    match dice.randrange(8):
        case 0:
            record.count += 1
        case 1:
            one = replace(old.one, count=old.one.count + 1)
            if isinstance(one, Normalised):
                # An update refuses a copy that has lost the stored capitals.
                one.title = old.one.title
            return replace(old, one=one)
        case 2:
            dice.shuffle(old.rows)
        case 3:
            del old.rows[:1]
        case 4:
            old.rows.append(type(record)(0))
        case 5:
            return copy.deepcopy(old)
        case 6:
            getattr(record, "days", []).append(-today())
    return old


@pytest.mark.parametrize("form", ["cbor", "json", "exact", "plain", "replace"])
@pytest.mark.parametrize("kind", [Defaults, Filled, Folded, Normalised, Derived])
@pytest.mark.filterwarnings("error")
def test_update_equals_get_and_set(kind, form):
    source, wanted = Cache("steps", **{"json": {"serializer": "json"}, "plain": {"plain": True}}.get(form, {})), holder_of(kind)
    options = {"replace": True} if form == "replace" else {}
    for seed in range(12):
        dice = random.Random(seed)
        one, named, paired, *rows = (stored_record(dice, number) for number in dice.sample(range(1, 10), 6))
        # The exact form cannot merge the items of a tuple.
        paired = {"count": paired["count"]} if form == "exact" else paired
        # Nor can an object of that form have the unknown value of an enum.
        for record in (one, named, *rows) if (kind, form) == (Defaults, "exact") else ():
            record.pop("plan", None)
        # A read of that form does not restore the capitals, so an update fails.
        for record in (one, named, *rows) if (kind, form) == (Normalised, "exact") else ():
            record.pop("title", None)
        entry = {"one": one, "rows": rows, "named": {"a": named}, "pair": [1, paired], "wait": timedelta(1) if form == "exact" else None}
        source.set_many({"set": entry, "update": entry})
        for day in range(1, 6):
            World.day, World.serial, choice = day, 100 * day, dice.random()
            source.set("set", step(source.get("set", type=wanted), choice))
            World.serial = 100 * day
            source.update("update", lambda old, choice=choice: step(old, choice), type=wanted, **options)
            World.day += 50
            assert repr(source.get("update", type=wanted)) == repr(source.get("set", type=wanted)), (seed, day)
            if form == "replace":
                assert source.get("update") == source.get("set")
            elif form != "exact":
                raw = source.get("update")
                for record in (raw["one"], *raw["rows"], raw["named"]["a"], raw["pair"][1]):
                    assert record.get("unknown", 0) == record["count"] // 1000, (seed, day)


def test_former_field_is_folded_once():
    cache.set("a", {"count": 100, "bonus": 10, "title": "Ann", "plan": "trial"})
    for _ in range(3):
        cache.update("a", lambda old: old, type=Folded)
    assert cache.get("a") == {"count": 110, "name": "Ann", "plan": "trial"}


def test_default_of_a_member_of_a_set_is_stored():
    @dataclass(frozen=True)
    class Member:
        began: int = 1

    cache.set("a", [{}])
    cache.update("a", lambda old: old, type=set[Member])
    assert cache.get("a") == [{"began": 1}]


class Guest(TypedDict):
    kind: Literal["guest"]
    id: int


class User(TypedDict):
    kind: Literal["user"]
    id: int


@pytest.mark.parametrize(("kind", "kept"), [("guest", {"admin": True}), ("user", {})])
def test_unknown_field_stays_with_its_member_of_a_union(kind, kept):
    for change in (lambda old: old | {"kind": kind, "id": 2}, lambda old: old.update(kind=kind, id=2) or old):
        cache.set("a", {"kind": "guest", "id": 1, "admin": True})
        cache.update("a", change, type=Guest | User)
        assert cache.get("a") == {"kind": kind, "id": 2} | kept
