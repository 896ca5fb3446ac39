"""Errors of locks and caches."""


class Error(Exception):
    """A call on a lock or a cache failed. The text names the problem and the remedy."""

    transient: bool = False
    """Whether the call is worth repeating after a pause."""
    may_have_happened: bool = False
    """Whether the store may have carried out the request all the same."""


class InvalidError(Error):
    """The call can never work as it was made: a malformed name, option, key or value."""


class DeniedError(Error):
    """The call is outside what the platform granted this guest."""


class LimitError(Error):
    """A quota or a size was exceeded."""


class UnavailableError(Error):
    """The store did not answer in time, or refused."""

    transient = True
    may_have_happened = True


class NotHeldError(Error):
    """The guard no longer holds its lock."""

    def __init__(self, text: str = "the guard no longer holds its lock") -> None:
        super().__init__(text)


class NotAcquiredError(Error):
    """Somebody else still held the lock, or was still computing the value, when the wait ended."""


class StageError(Error):
    """A stage of the cache failed. The text says which one, on which entry, and why."""


class CorruptError(Error):
    """The stored bytes cannot be read: they are damaged, not from bellwether, from a later version, or written through other stages."""


class EncodeError(Error):
    """A value or a content cannot be stored whole or has a secret, or an update would lose stored data. Nothing was written."""


class DecodeError(Error):
    """An entry holds a value of another type than the requested one."""


class ComputeFailedError(Error):
    """Others failed to compute the value while this caller waited, or so recently that it is too soon to try again."""


def without_data(error: Exception) -> Exception:
    """For an exception during a read. Only the SDK's own texts are sure to show no stored value, so another one keeps just its class and stack."""
    last = error.__traceback__
    while last and last.tb_next:
        last = last.tb_next
    if last is None or last.tb_frame.f_globals.get("__package__") == __package__:
        return error
    return ValueError(f"`{last.tb_frame.f_code.co_name}` raised {type(error).__name__}").with_traceback(error.__traceback__)
