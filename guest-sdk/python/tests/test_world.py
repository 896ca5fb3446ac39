"""Comparing `app` with its world, and printing an exception, change no result."""

import sys
from abc import abstractmethod
from dataclasses import dataclass
from functools import cached_property
from types import SimpleNamespace
from typing import Protocol

import pytest

from bellwether_guest._report import print_exception
from bellwether_guest._snapshot.world import CheckedApp


@dataclass
class Order:
    total: int


class WitWorld(Protocol):
    __module__ = "wit_world"

    @abstractmethod
    def orders(self, name: str) -> list[Order]: ...


@pytest.fixture(autouse=True)
def bindings(monkeypatch):
    monkeypatch.setitem(sys.modules, "wit_world", SimpleNamespace(WitWorld=WitWorld))


def app_with(**members):
    return CheckedApp(SimpleNamespace(WitWorld=type("WitWorld", (), members)))


def test_differences_name_missing_methods_and_parameters():
    assert "lacks the method `orders`" in next(app_with().differences())
    assert "with (self, name)" in next(app_with(orders=lambda self: []).differences())
    assert not list(app_with(orders=lambda self, who, most=1, *, least=0: []).differences())


def test_method_is_looked_up_only_in_a_call():
    methods = {}
    exports = app_with(__getattr__=lambda _, name: methods[name]).WitWorld()
    methods["orders"] = lambda _: []
    assert exports.orders("Ann") == []


def test_check_runs_no_code_of_the_result(capsys):
    def fail(*_):
        pytest.fail("only the bindings may run this")

    members = [{"total": property(fail)}, {"total": cached_property(fail)}, {"__getattr__": fail}, {"__getattribute__": fail}]
    result = type("Orders", (list,), {"__iter__": fail})([*(type("Lazy", (), own)() for own in members), Order("1")])
    assert app_with(orders=lambda *_: result).WitWorld().orders("Ann") is result
    assert "result[4].total has the type str" in capsys.readouterr().err


def test_brief_report_has_at_most_4_kib(capsys):
    error = None
    for _ in range(20):
        cause, error = error, ValueError("€" * 10_000)
        error.__cause__ = cause
    print_exception(error, brief=True)
    assert 2048 < len(capsys.readouterr().err.encode()) <= 4096
