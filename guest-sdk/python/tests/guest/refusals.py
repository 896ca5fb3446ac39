"""Runs the calls of `tests/languages/refusals.json`, in memory and in a component."""

from bellwether_guest import Cache, Error, MultiLock, Rate, RateLimiter, Semaphore, lock


def expanded(item):
    if isinstance(item, dict):
        return item["repeat"] * item["times"]
    return list(map(expanded, item)) if isinstance(item, list) else item


def argument(name, item):
    if name in ("names", "keys", "tags") and isinstance(item, int):
        return list(map(str, range(item)))
    return item / 1000 if name in ("lease", "expire", "by") else expanded(item)


def result_of(row):
    given = {field: argument(field, item) for field, item in row.items()}
    name, key = given.get("name", "a"), given.get("key", "k")
    value = bytes(given["value_bytes"]) if "value_bytes" in given else 1

    def options(*fields):
        return {field: given[field] for field in fields if field in given}

    def cache():
        return Cache(name, **options("version", "serializer", "identity"))

    def extend():
        with lock(name) as guard:
            guard.extend(given["by"])

    entry = options("expire", "tags", "content")
    calls = {
        "lock": lambda: lock(name, **options("lease")).release(),
        "extend": extend,
        "multi-lock": lambda: MultiLock(given["names"]).acquire().release(),
        "semaphore": lambda: Semaphore(name, given["permits"]).acquire().release(),
        "set": lambda: cache().set(key, value, **entry),
        "get": lambda: cache().get(key),
        "get-many": lambda: cache().get_many(given["keys"]),
        "compute": lambda: cache().get_or_compute(key, lambda: value, **entry),
        "increment": lambda: cache().increment(key),
        "take": lambda: RateLimiter(name, Rate(1, 1)).take(key),
        "invalidate-tag": lambda: cache().invalidate_tag(given["tag"]),
        "delete-pattern": lambda: cache().delete_pattern(given["pattern"]),
    }
    try:
        calls[row["call"]]()
    except Error as error:
        return type(error).__name__.removesuffix("Error").lower()
    return "ok"


def check(rows):
    wrong = [(row, result) for row in rows if (result := result_of(row)) != row["result"]]
    assert rows and not wrong, wrong
