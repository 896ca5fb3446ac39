"""A platform whose customers upload plugins that quote prices. Its dictionaries stand for a database, and it has no login."""

import os
import random
import secrets
from collections import defaultdict
from io import BytesIO
from typing import Annotated, TypeVar

import admin_client
import httpx
import shop_client
from admin_client.api.default import invalidate_tag, put_plugin, put_tenant, remove_tenant, show_tenant
from admin_client.models import CacheTag, Problem, TenantSettings
from admin_client.types import File
from fastapi import Body, FastAPI, Header, HTTPException
from shop_client.api.default import quote
from shop_client.models import QuoteBody, QuoteErr, QuoteOk

T = TypeVar("T")

# Each process has two addresses: one of its admin API, and one for the calls of plugins.
ADMINS = [admin_client.AuthenticatedClient(url, token=os.environ["ADMIN_TOKEN"]) for url in os.environ["ADMIN_URLS"].split()]
SERVERS = os.environ["SERVE_URLS"].split()
CONNECTIONS = httpx.HTTPTransport()

app = FastAPI()
tokens: dict[str, str] = {}
builds: dict[str, list[bytes]] = defaultdict(list)
prices: dict[str, dict[str, int]] = defaultdict(dict)


def checked(answer: T | Problem | None) -> T:
    if isinstance(answer, Problem):
        raise HTTPException(answer.status, answer.detail)
    if answer is None:
        raise HTTPException(502, "the admin API has given an unknown answer")
    return answer


@app.put("/customers/{customer}")
def add(customer: str) -> None:
    settings = TenantSettings(plan="basic", tokens=[tokens.setdefault(customer, secrets.token_urlsafe())])
    for admin in ADMINS:
        checked(put_tenant.sync(customer, client=admin, body=settings))


def deploy(customer: str, build: bytes) -> str:
    """The first process refuses a bad build, so that no other gets it."""
    for admin in ADMINS:
        digest = checked(put_plugin.sync(customer, "pricing", client=admin, body=File(BytesIO(build)))).digest
    return digest


@app.put("/customers/{customer}/plugin")
def upload(customer: str, build: Annotated[bytes, Body(media_type="application/wasm")]) -> str:
    digest = deploy(customer, build)
    builds[customer].append(build)
    return digest


@app.post("/customers/{customer}/rollback")
def roll_back(customer: str) -> str:
    if len(builds[customer]) < 2:
        raise HTTPException(409, "there is no earlier build")
    digest = deploy(customer, builds[customer][-2])
    builds[customer].pop()
    return digest


@app.put("/customers/{customer}/prices/{article}")
def set_price(customer: str, article: str, cents: Annotated[int, Body(ge=0, lt=2**32)]) -> None:
    prices[customer][article] = cents
    # The tag is in Redis, so one process ends the value for all.
    checked(invalidate_tag.sync(customer, client=random.choice(ADMINS), body=CacheTag(cache="prices", tag=article)))


# It is `async`, so that it needs none of the threads that wait for plugins.
@app.post("/imports/list-price")
async def list_price(
    article: Annotated[str, Body(embed=True)], bellwether_tenant: Annotated[str, Header()], authorization: Annotated[bytes, Header()]
) -> int | None:
    if not secrets.compare_digest(authorization, f"Bearer {os.environ['IMPORTS_TOKEN']}".encode()):
        raise HTTPException(401)
    return prices[bellwether_tenant].get(article)


@app.get("/customers/{customer}/quotes/{article}")
def get_quote(customer: str, article: str) -> dict[str, int | str]:
    if customer not in tokens:
        raise HTTPException(404, "there is no such customer")
    url = f"{random.choice(SERVERS)}/tenants/{customer}/pricing"
    client = shop_client.AuthenticatedClient(url, token=tokens[customer], httpx_args={"transport": CONNECTIONS})
    response = quote.sync_detailed(client=client, body=QuoteBody(article=article))
    match response.parsed:
        case QuoteOk(ok=cents):
            return {"cents": cents, "build": response.headers["bellwether-digest"]}
        case QuoteErr(err=why):
            raise HTTPException(422, why)
    raise HTTPException(502, response.content.decode())


@app.get("/customers/{customer}/bill")
def bill(customer: str) -> dict[str, float]:
    usages = [checked(show_tenant.sync(customer, client=admin)).usage for admin in ADMINS]
    return {"calls": sum(usage.calls for usage in usages), "cpu_seconds": sum(usage.cpu_seconds for usage in usages)}


@app.delete("/customers/{customer}")
def remove(customer: str) -> None:
    # Only the last process deletes the data, because the others could still write some.
    for admin in ADMINS:
        checked(remove_tenant.sync(customer, client=admin, delete_data=admin is ADMINS[-1]))
    for table in tokens, builds, prices:
        table.pop(customer, None)
