import pytest
from bellwether_guest import UnavailableError, testing

from app import Forecast, forecast, publish


def test_forecast_is_measured_again_when_it_has_expired(capsys: pytest.CaptureFixture[str]) -> None:
    publish(["Oslo", "Oslo"])
    assert capsys.readouterr() == ("Oslo: 14 degrees\n" * 2, "measuring in Oslo\n")
    testing.advance(600)
    publish(["Oslo"])
    assert capsys.readouterr().err == "measuring in Oslo\n"


def test_outage_stops_the_bulletin_but_not_the_forecast() -> None:
    with testing.outage():
        assert forecast("Oslo") == Forecast("Oslo", 14)
        with pytest.raises(UnavailableError):
            publish(["Oslo"])
