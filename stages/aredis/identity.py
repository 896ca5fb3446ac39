"""An identity that names entries as the `Cache` of aredis does. `docs/aredis.md` describes its settings.

It is in Python, because a name contains the digest of compressed JSON. Only the same `json` and `zlib` give the same bytes.
"""

from __future__ import annotations

import hashlib
import json
import zlib

# The decoder in Python. The package prefers a native one, which a component cannot load.
from cbor2._decoder import loads
from cbor2._types import CBORError
from componentize_py_types import Err
from wit_world import exports

# aredis compresses only longer texts.
LONGEST_PLAIN = 15
LEVEL = 6


class Settings(exports.Settings):
    app = ""
    key_order: tuple[str, ...] = ()

    def configure(self, settings: list[tuple[str, bytes]]) -> None:
        for name, value in settings:
            if name not in ("app", "key_order"):
                raise Err(f"there is no setting `{name}`: choose from `app`, `key_order`")
            try:
                text = value.decode().removeprefix("\ufeff").strip()
            except UnicodeDecodeError:
                raise Err(f"`{name}` is not text: save it as UTF-8") from None
            if name == "app":
                Settings.app = text
            else:
                Settings.key_order = tuple(key.strip() for key in text.split(","))


class Identity(exports.Identity):
    def generate(self, cache: str, key: str, content: bytes | None) -> str:
        if content is None:
            return key
        text = as_json(content)
        packed = zlib.compress(text, LEVEL) if len(text) > LONGEST_PLAIN else text
        return f"{Settings.app}:{key}:{hashlib.md5(packed).hexdigest()}"


def as_json(content: bytes) -> bytes:
    try:
        param = loads(content)
        if param is None:
            raise Err("the content is null, which aredis takes for none: leave it out")
        if isinstance(param, bytes):
            return param
        return json.dumps(in_order(param)).encode()
    # For some tags, the decoder imports modules that the component does not contain.
    except (CBORError, ImportError, RecursionError, TypeError, ValueError) as why:
        raise Err(f"the content cannot be JSON: {why}") from None


def in_order(value: object) -> object:
    """aredis keeps the keys of a dictionary in the order in which the program wrote them. Content has lost that order."""
    if isinstance(value, list):
        return [in_order(item) for item in value]
    if isinstance(value, dict):
        listed = [key for name in Settings.key_order for key in value if as_name(key) == name]
        return {key: in_order(value[key]) for key in listed + sorted(value.keys() - listed)}
    return value


def as_name(key: object) -> str:
    """A key as JSON has it, and so as `key_order` lists it: `10`, `1.5`, `true` or `null` for one that is not a text."""
    return key if isinstance(key, str) else json.dumps(key)
