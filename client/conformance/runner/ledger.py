"""A workload that runs while sites switch: counters, puts, updates, a reader, a held lock, a watch and a feed."""

import itertools
import threading
from collections.abc import Callable

from adapter import Adapter, Failure, Reply, eventually, require

ADDERS = 4
# Milliseconds. They outlast a switch and a promotion on a busy machine.
TIMEOUT = 60_000
LEASE = 30_000


class Ledger:
    """No call may fail. If it `is_lossy`, the primary may be lost with its last writes, and calls may fail."""

    def __init__(self, adapter: Adapter, name: str, is_lossy: bool) -> None:
        self._adapter, self._name, self._is_lossy = adapter, name, is_lossy
        self._counter, self._cart = f"keyspace=registers key={name}-count", f"keyspace=carts key={name}-cart"
        self._sums: list[int] = []
        self._additions = itertools.count()
        self._items: set[bytes] = set()
        self._last_put = -1
        self._failures: list[str] = []
        self._stop = threading.Event()
        self._ok(f"lock as={name}-lock keyspace=registers key={name}-lock lease={LEASE} wait=0")
        self._ok(f"watch as={name}-watch key={name}-last")
        self._ok(f"feed as={name}-feed prefix={name}-last")
        jobs = [self._add] * ADDERS + [self._put, self._append, self._read]
        self._successes = [0] * len(jobs)
        self._threads = [threading.Thread(target=self._repeat, args=job, daemon=True) for job in enumerate(jobs)]
        for thread in self._threads:
            thread.start()

    def advance(self) -> None:
        """Waits until each job has succeeded twice more, and both followers have seen a put after that."""
        before = list(self._successes)

        def has_advanced() -> None:
            rounds = [now - then for now, then in zip(self._successes, before, strict=True)]
            require(self._failures or min(rounds) >= 2, f"the jobs have succeeded only {rounds} times")

        eventually(has_advanced)
        require(not self._failures, "; ".join(self._failures))
        wanted = self._last_put
        for follower in ("watch", "feed"):
            while all(int(value) < wanted for value in self._ok(f"next as={self._name}-{follower}")["value"]):
                pass

    def stop(self) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def verify(self) -> None:
        self.advance()
        self.stop()
        require(not self._failures, "; ".join(self._failures))
        count, sent = int(self._ok(f"get {self._counter}")["value"][0]), next(self._additions)
        require(count <= sent, f"the counter is {count} after {sent} additions")
        if self._is_lossy:
            return
        require(sorted(self._sums) == list(range(1, count + 1)), f"{len(self._sums)} additions have made {count}")
        lost = self._items - set(b" ".join(self._ok(f"get {self._cart} level=all")["value"]).split())
        require(not lost, f"acknowledged items are lost: {sorted(lost)}")
        self._ok(f"unlock as={self._name}-lock")

    def _repeat(self, index: int, job: Callable[[int], None]) -> None:
        for number in itertools.count():
            try:
                job(number)
                self._successes[index] += 1
            except Failure as failure:
                if not self._is_lossy:
                    self._failures.append(str(failure))
                    return
            # The adders hardly pause, so that each switch meets changes in progress.
            if self._stop.wait(0.002 if index < ADDERS else 0.05):
                return

    def _add(self, _: int) -> None:
        next(self._additions)
        self._sums.append(int(self._ok(f"add {self._counter} amount=1")["sum"][0]))

    def _put(self, number: int) -> None:
        self._ok(f"put key={self._name}-last value={number}")
        self._last_put = number

    def _append(self, number: int) -> None:
        self._ok(f"append {self._cart} item={number}")
        self._items.add(b"%d" % number)

    def _read(self, _: int) -> None:
        known = max(self._sums, default=0)
        count = int(b"".join(self._ok(f"get {self._counter}")["value"]) or 0)
        require(known <= count or self._is_lossy, f"a get has returned {count} after the sum {known}")

    def _ok(self, command: str) -> Reply:
        reply = self._adapter.call(f"{command} timeout={TIMEOUT}")
        require(reply.status == "ok", f"{command}: {reply.line}")
        return reply
