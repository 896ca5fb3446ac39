"""What mypy has to accept. It has to refuse each line with `type: ignore`, or else it reports that comment as unused."""

from bellwether_guest import KEEP, Cache, CachedFunction, Computed, Marker, setting

cache = Cache("shop")


class Catalogue:
    @cache.cached(ignore=["self"])
    def title(self, id: int) -> str:
        return str(id)

    @classmethod
    @cache.cached()
    def count(cls, id: int) -> int:
        return id

    @staticmethod
    @cache.cached()
    def price(id: int) -> float:
        return id


@cache.cached()
def lengths(words: list[str]) -> dict[str, int]:
    return {word: len(word) for word in words}


@cache.cached()
def token(scope: str) -> Computed[str]:
    return Computed(scope, expire=60)


tokens: tuple[str, str] = (token("read"), cache.get_or_compute("a", lambda: Computed("text", tags=["a"])))
function: CachedFunction[[list[str]], dict[str, int]] = lengths
results: tuple[str, str, int, int, float] = (
    Catalogue().title(7),
    Catalogue.title(Catalogue(), 7),
    Catalogue.count(7),
    Catalogue().count(7),
    Catalogue().price(7),
)
deleted: bool = Catalogue().title.delete(7) and Catalogue.count.delete(id=7)
batches: tuple[list[int], list[int]] = (cache.get_or_compute_many(["a"], lengths), cache.get_or_compute_many(["a"], lambda keys: [1]))
currency: str = setting("CURRENCY", "EUR")
sold: int = cache.update("sold", lambda count: count + 1, 0, type=int)
left: int | Marker = cache.update("left", lambda count: count - 1 if count else KEEP, type=int)

Catalogue().title("7")  # type: ignore[arg-type]
Catalogue().title.delete()  # type: ignore[call-arg]
currency = setting("CURRENCY", None)  # type: ignore[arg-type]
currency = cache.update("sold", len, "", type=str)  # type: ignore[assignment]
