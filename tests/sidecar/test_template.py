"""PLUGIN is the unchanged build of a project of `bellwether new plugin`, in the language PLUGIN_LANGUAGE."""

import os

import httpx
from serving import PATIENCE, serve

VISITS = [("Ann", {"ok": "Hello Ann, this is visit 1"}), ("Zoë", {"ok": "Hello Zoë, this is visit 1"}), ("Ann", {"ok": "Hello Ann, this is visit 2"})]
VISITORS = [("Ann", {"ok": "Hello Ann, you are visitor 1"}), ("Zoë", {"ok": "Hello Zoë, you are visitor 2"}), ("", {"err": "the name is missing"})]
CALLS = {"rust": VISITS, "python": VISITORS, "typescript": VISITORS}


def test_plugin_of_the_template_is_served_unchanged():
    with serve(os.environ["PLUGIN"]) as server, httpx.Client(base_url=server.url, timeout=PATIENCE, trust_env=False) as client:
        assert list(client.get("/openapi.json").json()["paths"]) == ["/greet"]
        for name, result in CALLS[os.environ["PLUGIN_LANGUAGE"]]:
            response = client.post("/greet", json={"name": name})
            assert (response.status_code, response.json()) == (200, result)
