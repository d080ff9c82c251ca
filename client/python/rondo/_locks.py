"""Locks with a lease that renews itself."""

import math
from types import TracebackType

from . import _native
from ._errors import LockLostError, LockTimeoutError, RondoError
from ._operations import Data, Seconds, seconds
from ._running import run, wait


class _Lease:
    def __init__(self, calls: _native.Keyspace, name: Data, lease: Seconds, wait: Seconds | None) -> None:
        self._calls, self._name, self._lease = calls, name, seconds(lease)
        self._wait = math.inf if wait is None else seconds(wait)
        self._held: _native.Lock | None = None

    @property
    def fence(self) -> int:
        """A number greater than that of every earlier holder.

        Pass it to the protected resource, and have that refuse numbers lower than the highest one it has seen.
        """
        if self._held is None:
            raise RuntimeError("the lock is not acquired")
        return self._held.fence

    @property
    def held(self) -> bool:
        """False once the lease may have ended. Long work should check it."""
        return self._held is not None and self._held.is_held()

    def _acquisition(self) -> "_native.Call[_native.Lock | None]":
        if self._held is not None:
            raise RuntimeError("the lock is already acquired; call lock() for each user")
        return self._calls.lock(self._name, self._lease, self._wait)

    def _release(self) -> "_native.Call[bool] | None":
        held, self._held = self._held, None
        return None if held is None else held.release()

    def _timeout(self) -> LockTimeoutError:
        return LockTimeoutError(f"another client held the lock {self._name!r} for {self._wait} s")

    def _loss(self) -> LockLostError:
        return LockLostError(f"the lease of the lock {self._name!r} ended before it was released")


class Lock(_Lease):
    """A lock for `with`; see `Client.lock`."""

    def acquire(self) -> bool:
        """Returns False if another client holds the lock for the whole wait."""
        self._held = wait(self._acquisition())
        return self._held is not None

    def release(self) -> None:
        """Raises `LockLostError` if the lease had ended."""
        call = self._release()
        if call is not None and not wait(call):
            raise self._loss()

    def __enter__(self) -> "Lock":
        if not self.acquire():
            raise self._timeout()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None) -> None:
        try:
            self.release()
        except RondoError:
            if error is None:
                raise


class AsyncLock(_Lease):
    """A lock for `async with`; see `Client.lock`."""

    async def acquire(self) -> bool:
        """Returns False if another client holds the lock for the whole wait."""
        self._held = await run(self._acquisition())
        return self._held is not None

    async def release(self) -> None:
        """Raises `LockLostError` if the lease had ended."""
        call = self._release()
        if call is not None and not await run(call):
            raise self._loss()

    async def __aenter__(self) -> "AsyncLock":
        if not await self.acquire():
            raise self._timeout()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        try:
            await self.release()
        except RondoError:
            if error is None:
                raise
