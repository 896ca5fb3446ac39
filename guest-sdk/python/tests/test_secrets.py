"""What pydantic marks as secret is stored only by a cache that asks for it. A build draws no random value for the project."""

import os
import random
import re
import sys
from dataclasses import make_dataclass
from datetime import timedelta

import pydantic
import pytest
from cases import cache, never
from pydantic import BaseModel, Field, SecretBytes, SecretStr, create_model
from vectors import stored

from bellwether_guest import Cache, EncodeError, InvalidError
from bellwether_guest._snapshot.randomness import refusing_random_values
from bellwether_guest._snapshot.seeds import seeding_in_each_instance

pytestmark = pytest.mark.filterwarnings("error")

Login = create_model("Login", password=(SecretStr, ...))
Account = create_model("Account", digest=(str, Field(exclude=True)))
Team = create_model("Team", logins=(list[Login], ...), wait=(timedelta | None, None))
Keys = make_dataclass("Keys", [("own", SecretBytes | None)])


@pydantic.dataclasses.dataclass
class Session:
    token: str = Field(exclude=True)


@pytest.mark.parametrize("options", [{}, {"plain": True}, {"serializer": "json"}])
@pytest.mark.parametrize(
    ("value", "wanted", "path"),
    [
        (Login(password="hidden"), Login, "password"),
        (Account(digest="hidden"), Account, "digest"),
        (Session("hidden"), Session, "token"),
        (Team(logins=[Login(password="hidden")]), Team, "logins[].password"),
        ({"a": SecretStr("hidden")}, dict[str, SecretStr], "*"),
    ],
)
def test_secret_is_stored_only_on_request(value, wanted, path, options):
    own, problem = Cache("own", **options), f"`{re.escape(path)}` is a secret.*`secrets=True`"
    for write in (own.set, own.set_if_absent, lambda key, value: own.update(key, lambda _: value, type=wanted)):
        with pytest.raises(EncodeError, match=problem) as caught:
            write("a", value)
        assert "hidden" not in str(caught.value)
    with pytest.warns(RuntimeWarning, match=problem):
        assert own.get_or_compute("a", lambda: value, type=wanted) == value
    assert not own.exists("a")
    Cache("own", secrets=True, **options).set("a", value)
    assert own.get("a", type=wanted) == own.get_or_compute("a", never, type=wanted) == value


@pytest.mark.parametrize("value", [Team(logins=[Login(password="a")], wait=timedelta(1)), [Keys(SecretBytes(b"a")), range(1)]])
def test_exact_form_has_no_secret(value):
    with pytest.raises(EncodeError, match="`secrets=True`"):
        cache.set("a", value)


def test_dictionary_that_the_type_makes_a_secret_is_not_stored():
    with pytest.warns(RuntimeWarning, match="`password`"):
        assert cache.get_or_compute("a", lambda: {"password": "a"}, type=Login) == Login(password="a")
    with pytest.raises(EncodeError, match="`password`"):
        cache.update("a", lambda _: {"password": "a"}, type=Login)
    assert not cache.exists("a")


def test_private_secret_matters_only_where_it_would_be_stored():
    class Client(BaseModel):
        _key: SecretStr | None = None

    value = Client()
    value._key = SecretStr("a")
    cache.set("set", value)
    with pytest.warns(RuntimeWarning, match="`_key`"):
        cache.get_or_compute("computed", lambda: value, type=Client)
    assert cache.get_many(["set", "computed"]) == [{}, None]


@pytest.mark.parametrize("wait", [None, timedelta(1)], ids=["plain", "exact"])
def test_secret_that_has_its_default_is_left_out(wait):
    secrets = {"key": (SecretStr, SecretStr("hidden")), "note": (str, Field("hidden", exclude=True)), "none": (SecretStr | None, None)}
    kind = create_model("Defaults", wait=(timedelta | None, ...), **secrets)
    cache.set("a", kind(wait=wait))
    assert b"hidden" not in stored(cache)
    assert cache.update("a", lambda old: old, type=kind) == cache.get("a", type=kind) == kind(wait=wait)
    assert b"hidden" not in stored(cache)


def build(code):
    """Runs the top of a project's module. It can use a library, which draws a value while it is imported."""
    names = {}
    library = "import os, random\nown = os.urandom(1)\ndef key(): return os.urandom(1)\ndef delay(): return random.random()"
    names["load_library"] = lambda: exec(compile(library, "/library.py", "exec"), names)  # noqa: S102 - the test's own text
    with seeding_in_each_instance(), refusing_random_values("/project"):
        exec(compile(f"import os, random, secrets, uuid\nload_library()\n{code}", "/project/app.py", "exec"), names)  # noqa: S102 - the same
    return names


@pytest.mark.parametrize(
    "code",
    [
        "secrets.token_hex()",
        "secrets.choice('ab')",
        "from os import urandom; urandom(8)",
        "uuid.uuid4()",
        "key()",
        "class Config: KEY = (lambda: secrets.token_urlsafe())()",
        "random.random()",
        "random.choices('ab', k=9)",
        "random.Random().randrange(9)",
        "random.seed(1); random.seed(); random.getrandbits(9)",
    ],
)
def test_build_refuses_a_random_value_of_the_project(code):
    with pytest.raises(InvalidError, match="--shared-random"):
        build(code)


def test_build_allows_other_random_values_and_leaves_no_guard():
    before = os.urandom, random.random, dict(vars(random.Random)), vars(sys.modules["random"])["_urandom"]
    names = build("delay(); random.Random(1).random(); random.seed(1); random.random(); random.seed(); kept = os.urandom\ndef draw(): return kept(2)")
    assert len(names["draw"]()) == 2
    assert (os.urandom, random.random, dict(vars(random.Random)), vars(sys.modules["random"])["_urandom"]) == before
