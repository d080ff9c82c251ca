"""The client for asyncio."""

from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from operator import index

from ._errors import RondoError
from ._following import AsyncEvents
from ._locks import AsyncLock
from ._operations import Data, Delete, Get, K, Put, Seconds, V, key_list, pairs_of, step_of, ttl_seconds
from ._results import Change, Entry, FeedEvent, KeyState, Written, sum_of
from ._running import run
from ._settings import Settings


class AsyncClient(Settings):
    """The methods of `Client` for asyncio. Tasks and event loops can share it; their requests are pipelined.

    The outcome of a cancelled write is unknown.
    """

    async def __aenter__(self) -> "AsyncClient":
        await self.ping()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    async def ping(self) -> float:
        """Returns the round-trip time to a node, in seconds."""
        return await run(self._calls.ping())

    async def get(self, key: Data) -> bytes | None:
        """Returns the value, or None if the key is absent. Raises `SiblingsError` if it has several."""
        return await run(self._calls.get(key))

    async def get_text(self, key: Data) -> str | None:
        """Like `get`, and decodes the value as UTF-8."""
        value = await self.get(key)
        return None if value is None else value.decode()

    async def read(self, key: Data) -> Entry:
        """Returns all values of the key, with their context and expiry time."""
        return await run(self._calls.read(key))

    async def put(self, key: Data, value: Data, *, ttl: Seconds | None = None, context: bytes | None = None) -> Written:
        """Stores a value; see `Client.put`."""
        return await run(self._calls.put(key, value, ttl_seconds(ttl), context))

    async def delete(self, key: Data, *, context: bytes | None = None) -> Written:
        """Deletes a key, or only the values of `context`. An absent key is not an error."""
        return await run(self._calls.delete(key, context))

    async def update(
        self, key: Data, function: Callable[[list[bytes]], V], *, ttl: Seconds | None = None, keep_expiry: bool = False
    ) -> V:
        """Replaces the values of a key with `function(values)`, an ordinary function; see `Client.update`."""
        update = await run(self._calls.begin_update(key, (ttl_seconds(ttl), keep_expiry)))
        while True:
            value = function(update.values())
            if await run(update.commit(value)):
                return value

    async def compare_and_set(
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
        return await run(self._calls.compare_and_set(key, expected, value, (ttl_seconds(ttl), keep_expiry)))

    async def add(self, key: Data, amount: int = 1, *, ttl: Seconds | None = None) -> int:
        """Adds to the number in a register exactly once, and returns the sum. An absent key counts as 0."""
        return sum_of(await run(self._calls.add(key, index(amount), ttl_seconds(ttl))))

    def lock(self, name: Data, *, lease: Seconds = 10, wait: Seconds | None = None) -> AsyncLock:
        """Returns a lock in a keyspace of registers, to be acquired by `async with`; see `Client.lock`."""
        return AsyncLock(self._calls, name, lease, wait)

    async def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Like `get` for each key, but concurrently."""
        return await run(self._calls.get_many(key_list(keys)))

    async def put_many(self, items: Mapping[K, Data] | Iterable[tuple[K, Data]], *, ttl: Seconds | None = None) -> None:
        """Like `put` for each item, but concurrently. An exception is that of one item; others may be stored."""
        await run(self._calls.put_many(pairs_of(items), ttl_seconds(ttl)))

    async def batch(self, operations: Iterable[Get | Put | Delete]) -> list[Entry | Written | RondoError]:
        """Runs operations concurrently, in no particular order. Returns the result or the exception of each."""
        return await run(self._calls.batch([step_of(operation) for operation in operations]))

    async def keys(self, prefix: Data = "") -> AsyncIterator[bytes]:
        """Yields the keys that begin with `prefix`, in no particular order. The nodes read all keys of the keyspace."""
        cursor: str | None = "0"
        while cursor is not None:
            keys, cursor = await run(self._calls.keys(prefix, cursor))
            for key in keys:
                yield key

    def watch(self, *keys: Data) -> AsyncIterator[KeyState]:
        """Yields the current state of 1 to 1,024 keys, and then their later states, with deletes and expiry.

        States in between may be skipped. While too many nodes fail it logs a warning, and goes on without a gap.
        """
        return AsyncEvents(self._calls.watch(keys))

    def feed(
        self,
        prefix: Data = "",
        *,
        cursor: str | None = None,
        from_now: bool = False,
        part: tuple[int, int] = (0, 1),
        resume_listing: bool = False,
    ) -> AsyncIterator[FeedEvent]:
        """Yields the states of all keys that begin with `prefix`, and cursors from which a later feed resumes.

        Expiry is not an event: apply `Entry.expires_at`. A cursor that does not fit raises `InvalidArgumentError`.

        Args:
            cursor: Of an earlier event. Without one the feed begins with `Reset` and a listing.
            from_now: Without a cursor, skips that listing.
            part: `(index, count)`, counted from 0, so that several consumers can divide the keys.
            resume_listing: Also yields `Listing`, a cursor from which a long listing continues.
        """
        return AsyncEvents(self._calls.feed(prefix, cursor, (from_now, resume_listing), part))
