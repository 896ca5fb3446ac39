import pytest
from bellwether_guest import testing

from app import app

client = app.test_client()


def test_report_is_computed_once_in_a_minute() -> None:
    assert [client.get("/reports/7").json for _ in range(2)] == [{"id": "7", "computation": 1}] * 2
    testing.advance(60)
    assert client.get("/reports/7").json == {"id": "7", "computation": 2}


def test_counter_adds_up() -> None:
    assert [client.post("/counters/visits", json={"by": by}).json for by in (2, 3)] == [{"count": 2}, {"count": 5}]


@pytest.mark.parametrize("body", ["", "{", "[1]", "{}", '{"by": "1"}', '{"by": 1.5}', '{"by": true}'])
def test_bad_body_is_refused(body: str) -> None:
    assert client.post("/counters/visits", data=body).status_code == 400


def test_user_over_the_limit_is_told_when_to_return() -> None:
    assert [client.get("/limited/ann").json for _ in range(5)] == [{"remaining": left} for left in reversed(range(5))]
    testing.advance(0.7)
    response = client.get("/limited/ann")
    assert (response.status_code, response.headers["retry-after"]) == (429, "12")
    assert client.get("/limited/bob").status_code == 200
    testing.advance(12)
    assert client.get("/limited/ann").status_code == 200


def test_large_page_can_be_cached() -> None:
    response = client.get("/large")
    assert (len(response.data), response.headers["cache-control"]) == (1_000_000, "max-age=60")


def test_flask_keeps_its_own_statuses() -> None:
    assert [client.get(path).status_code for path in ("/nowhere", "/counters/visits")] == [404, 405]


def test_outage_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    with testing.outage():
        response = client.post("/counters/visits", json={"by": 1})
    assert response.status_code == 503 and "store" in response.text
    assert "in increment" in caplog.text
