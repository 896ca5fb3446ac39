"""The codec in Rust for plain data, whose source is in `codec/`. The build links `_codec.wasm32` into each component.

Tests on the machine lack it. The codec in Python then reads and writes everything, with the same results.
"""

from __future__ import annotations

import importlib
from typing import Any

MODULE = "_bellwether_codec"

codec: Any
try:
    codec = importlib.import_module(MODULE)
except ModuleNotFoundError:
    codec = None
