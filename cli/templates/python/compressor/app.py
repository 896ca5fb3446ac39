"""The component: a compressor, whose algorithm is in `stage.py`."""

from bellwether_guest import exports

import stage


class Settings:
    min_size = 0

    @exports.fallible
    def configure(self, settings: list[tuple[str, bytes]]) -> None:
        """Runs once for each instance. `--setting min_size=64` leaves shorter values as they are."""
        for name, value in settings:
            if name != "min_size":
                raise ValueError(f"there is no setting `{name}`: choose from `min_size`")
            if not value.strip().isdigit():
                raise ValueError("`min_size` is not a number")
            Settings.min_size = int(value)


class Compressor:
    @exports.fallible
    def compress(self, plain: bytes) -> bytes | None:
        return None if len(plain) < Settings.min_size else stage.compress(plain)

    @exports.fallible
    def decompress(self, packed: bytes, max_size: int) -> bytes:
        return stage.decompress(packed, max_size)
