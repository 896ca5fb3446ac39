"""The component: a compressor."""

from __future__ import annotations

from componentize_py_types import Err
from wit_world import exports

import stage


class Settings(exports.Settings):
    min_size = 0

    def configure(self, settings: list[tuple[str, bytes]]) -> None:
        """Runs once for each instance. `--setting min_size=64` leaves shorter values as they are."""
        for name, value in settings:
            if name != "min_size":
                raise Err(f"there is no setting `{name}`: choose from `min_size`")
            if not value.strip().isdigit():
                raise Err("`min_size` is not a number")
            Settings.min_size = int(value)


class Compressor(exports.Compressor):
    def compress(self, bytes: bytes) -> bytes | None:
        return None if len(bytes) < Settings.min_size else stage.compress(bytes)

    def decompress(self, bytes: bytes, max_size: int) -> bytes:
        try:
            return stage.decompress(bytes, max_size)
        except ValueError as why:
            raise Err(str(why)) from why
