"""The samples that need pydantic or Flask, each with its type. Add samples, but change none."""

from datetime import date
from typing import Literal

from markupsafe import Markup
from pydantic import BaseModel, ConfigDict, Field, RootModel, SecretStr
from stored_samples import Size, alone
from werkzeug import Response


class Price(BaseModel):
    cents: int = Field(alias="priceInCents")
    currency: str = "EUR"
    note: str | None = None


class Offer(Price):
    until: date


class Basket(BaseModel):
    price: Price
    size: Size


class Paid(BaseModel):
    status: Literal["paid"] = "paid"
    order: int


class Declined(BaseModel):
    status: Literal["declined"] = "declined"
    order: int


class Login(BaseModel):
    model_config = ConfigDict(extra="allow")
    password: SecretStr


class Days(RootModel[list[date]]):
    pass


VALUES = {
    "model": alone(Price(priceInCents=100)),
    "nested model": alone(Basket(price=Price(priceInCents=100, note="new"), size=Size.SMALL)),
    "subclass in a field": alone(Basket(price=Offer(priceInCents=100, until=date(2024, 2, 29)), size=Size.SMALL)),
    "model with a tag": alone(Declined(order=7)),
    "models in a union": ([Declined(order=7), Paid(order=8)], list[Paid | Declined]),
    "secret and extra field": alone(Login(password="open", user="Ann")),
    "root model": alone(Days([date(2024, 2, 29)])),
    "Markup": alone(Markup("<b>")),
    "Response": alone(Response(b"gone", 404, {"X-Id": "7"})),
}

# The plain form of these values has only a part of them.
IN_PLAIN_FORM = {"Markup": alone("<b>"), "subclass in a field": alone(Basket(price=Price(priceInCents=100), size=Size.SMALL))}
