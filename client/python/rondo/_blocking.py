"""The blocking client."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from operator import index

from ._errors import RondoError
from ._following import events_of
from ._locks import Lock
from ._operations import Data, Delete, Get, K, Put, Seconds, V, key_list, pairs_of, step_of, ttl_seconds
from ._results import Change, Entry, FeedEvent, KeyState, Written, sum_of
from ._running import wait
from ._settings import Settings


class Client(Settings):
    """A client of one cluster. Threads can share it, and a forked process opens connections of its own.

    Keys have 1 to 4,096 bytes, values at most 1 MiB. Calls retry by themselves where that is safe. A failed write
    raises `NotAppliedError` or `OutcomeUnknownError`. After Ctrl-C the outcome of a write is unknown.
    """

    def __enter__(self) -> "Client":
        self.ping()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def ping(self) -> float:
        """Returns the round-trip time to a node, in seconds."""
        return wait(self._calls.ping())

    def get(self, key: Data) -> bytes | None:
        """Returns the value, or None if the key is absent. Raises `SiblingsError` if it has several."""
        return wait(self._calls.get(key))

    def get_text(self, key: Data) -> str | None:
        """Like `get`, and decodes the value as UTF-8."""
        value = self.get(key)
        return None if value is None else value.decode()

    def read(self, key: Data) -> Entry:
        """Returns all values of the key, with their context and expiry time."""
        return wait(self._calls.read(key))

    def put(self, key: Data, value: Data, *, ttl: Seconds | None = None, context: bytes | None = None) -> Written:
        """Stores a value.

        Args:
            ttl: The time to live; `math.inf` for none. Default: the keyspace's.
            context: From `read`; the put replaces those values. Raises `ConflictError` if a register has changed since.
        """
        return wait(self._calls.put(key, value, ttl_seconds(ttl), context))

    def delete(self, key: Data, *, context: bytes | None = None) -> Written:
        """Deletes a key, or only the values of `context`. An absent key is not an error."""
        return wait(self._calls.delete(key, context))

    def update(
        self, key: Data, function: Callable[[list[bytes]], V], *, ttl: Seconds | None = None, keep_expiry: bool = False
    ) -> V:
        """Replaces the values of a key with `function(values)` and returns that; None deletes the key.

        No concurrent write is lost. The list is empty if the key is absent; several values are siblings, which
        `function` must merge. For a register, `function` runs again if another client was faster. Raises
        `InvalidArgumentError` in a last-write-wins keyspace.

        Args:
            ttl: As in `put`. With `keep_expiry` it applies only if the key is absent.
            keep_expiry: The new value expires when the replaced one would have; of siblings, the first to expire.
        """
        update = wait(self._calls.begin_update(key, (ttl_seconds(ttl), keep_expiry)))
        while True:
            value = function(update.values())
            if wait(update.commit(value)):
                return value

    def compare_and_set(
        self,
        key: Data,
        expected: Data | None,
        value: Data | None,
        *,
        ttl: Seconds | None = None,
        keep_expiry: bool = False,
    ) -> Change:
        """Sets a register to `value` if it has the value `expected`. On both sides None means absent.

        `ttl` and `keep_expiry` are as in `Client.update`.
        """
        return wait(self._calls.compare_and_set(key, expected, value, (ttl_seconds(ttl), keep_expiry)))

    def add(self, key: Data, amount: int = 1, *, ttl: Seconds | None = None) -> int:
        """Adds to the number in a register exactly once, and returns the sum. An absent key counts as 0."""
        return sum_of(wait(self._calls.add(key, index(amount), ttl_seconds(ttl))))

    def lock(self, name: Data, *, lease: Seconds = 10, wait: Seconds | None = None) -> Lock:
        """Returns a lock in a keyspace of registers, to be acquired by `with`.

        A background thread renews the lease, which has 2 s to one day. Raises `LockTimeoutError` after `wait`, by
        default never, and `LockLostError` at the end of the block if the lease could not be renewed.
        """
        return Lock(self._calls, name, lease, wait)

    def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Like `get` for each key, but concurrently."""
        return wait(self._calls.get_many(key_list(keys)))

    def put_many(self, items: Mapping[K, Data] | Iterable[tuple[K, Data]], *, ttl: Seconds | None = None) -> None:
        """Like `put` for each item, but concurrently. An exception is that of one item; others may be stored."""
        wait(self._calls.put_many(pairs_of(items), ttl_seconds(ttl)))

    def batch(self, operations: Iterable[Get | Put | Delete]) -> list[Entry | Written | RondoError]:
        """Runs operations concurrently, in no particular order. Returns the result or the exception of each."""
        return wait(self._calls.batch([step_of(operation) for operation in operations]))

    def keys(self, prefix: Data = "") -> Iterator[bytes]:
        """Yields the keys that begin with `prefix`, in no particular order. The nodes read all keys of the keyspace."""
        cursor: str | None = "0"
        while cursor is not None:
            keys, cursor = wait(self._calls.keys(prefix, cursor))
            yield from keys

    def watch(self, *keys: Data) -> Iterator[KeyState]:
        """Yields the current state of 1 to 1,024 keys, and then their later states, with deletes and expiry.

        States in between may be skipped. While too many nodes fail it logs a warning, and goes on without a gap.
        """
        return events_of(self._calls.watch(keys))

    def feed(
        self,
        prefix: Data = "",
        *,
        cursor: str | None = None,
        from_now: bool = False,
        part: tuple[int, int] = (0, 1),
        resume_listing: bool = False,
    ) -> Iterator[FeedEvent]:
        """Yields the states of all keys that begin with `prefix`, and cursors from which a later feed resumes.

        Expiry is not an event: apply `Entry.expires_at`. A cursor that does not fit raises `InvalidArgumentError`.

        Args:
            cursor: Of an earlier event. Without one the feed begins with `Reset` and a listing.
            from_now: Without a cursor, skips that listing.
            part: `(index, count)`, counted from 0, so that several consumers can divide the keys.
            resume_listing: Also yields `Listing`, a cursor from which a long listing continues.
        """
        return events_of(self._calls.feed(prefix, cursor, (from_now, resume_listing), part))
