"""A workload that runs while nodes fail: six writers of one cart, a reader, two users of a lock, and two followers."""

import itertools
import threading
from collections.abc import Callable

from adapter import Adapter, Failure, eventually, require

WRITERS = 6
# Milliseconds. A write that was sent to a hung node fails only at its timeout.
WRITE_TIMEOUT = 2000


class Shop:
    def __init__(self, adapter: Adapter, cart: str) -> None:
        self._adapter, self._name, self._cart = adapter, cart, f"keyspace=carts key={cart}"
        self._acknowledged: set[bytes] = set()
        self._fences: list[int] = []
        self._failures: list[str] = []
        self._stop = threading.Event()
        self._expect_ok(f"watch as=shop-watch {self._cart}")
        self._expect_ok(f"feed as=shop-feed keyspace=carts prefix={cart}")
        self._seen: dict[str, set[bytes]] = {"shop-watch": set(), "shop-feed": set()}
        jobs = [self._write] * WRITERS + [self._read, self._lock, self._lock]
        self._successes = [0] * len(jobs)
        self._threads = [threading.Thread(target=self._repeat, args=job, daemon=True) for job in enumerate(jobs)]
        for thread in self._threads:
            thread.start()

    def advance(self) -> None:
        """Waits until each job has succeeded twice more, and both followers have seen all items so far."""
        before = list(self._successes)

        def has_advanced() -> None:
            rounds = [now - then for now, then in zip(self._successes, before, strict=True)]
            require(self._failures or min(rounds) >= 2, f"the jobs have succeeded only {rounds} times")

        eventually(has_advanced)
        require(not self._failures, "; ".join(self._failures))
        wanted = set(self._acknowledged)
        for follower, seen in self._seen.items():
            while not wanted <= seen:
                seen.update(items_of(self._expect_ok(f"next as={follower}")))

    def stop(self) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def verify(self) -> None:
        self.advance()
        self.stop()
        require(not self._failures, "; ".join(self._failures))

        def has_all() -> None:
            lost = self._acknowledged - items_of(self._expect_ok(f"get {self._cart} level=all timeout=30000"))
            require(not lost, f"acknowledged items are lost: {sorted(lost)}")

        eventually(has_all)

    def _repeat(self, index: int, job: Callable[[str], bool]) -> None:
        try:
            for number in itertools.count():
                self._successes[index] += job(f"{index}.{number}")
                if self._stop.wait(0.1):
                    return
        except Failure as failure:
            self._failures.append(str(failure))

    def _write(self, item: str) -> bool:
        is_stored = self._adapter.call(f"append {self._cart} item={item} timeout={WRITE_TIMEOUT}").status == "ok"
        if is_stored:
            self._acknowledged.add(item.encode())
        return is_stored

    def _read(self, _: str) -> bool:
        self._expect_ok(f"get {self._cart} timeout=30000")
        return True

    def _lock(self, handle: str) -> bool:
        lock = f"lock as={handle} keyspace=registers key={self._name} lease=3000 wait=10000 timeout={WRITE_TIMEOUT}"
        reply = self._adapter.call(lock)
        if reply.status != "ok":
            return False
        fence, earlier = int(reply["fence"][0]), list(self._fences)
        self._fences.append(fence)
        # Only a lock that was held to the end is sure to have no successor yet.
        if self._adapter.call(f"unlock as={handle}").status == "ok":
            require(all(other < fence for other in earlier), f"the fencing number {fence} follows {earlier}")
        return True

    def _expect_ok(self, command: str) -> list[bytes]:
        reply = self._adapter.call(command)
        require(reply.status == "ok", f"{command}: {reply.line}")
        return reply["value"]


def items_of(values: list[bytes]) -> set[bytes]:
    return {item for value in values for item in value.split()}
