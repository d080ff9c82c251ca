"""The steps that limit the open files of the adapter's process, and check what its clients use."""

import os
import resource
import time
from collections import Counter
from collections.abc import Callable

from adapter import PATIENCE, Adapter, Failure, require
from scripted import ScriptedCluster


class Resources:
    def __init__(self, adapter: Adapter) -> None:
        self._adapter = adapter
        self._limits: tuple[int, int] | None = None

    def limit_files(self, count: int) -> None:
        """Sets the soft limit. The files that are open already stay open."""
        self._limits = self._limits or resource.prlimit(self._adapter.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(self._adapter.pid, resource.RLIMIT_NOFILE, (min(count, self._limits[1]), self._limits[1]))

    def restore(self) -> None:
        if self._limits and self._adapter.is_running():
            resource.prlimit(self._adapter.pid, resource.RLIMIT_NOFILE, self._limits)

    def check_files(self, most: int) -> None:
        count = len(os.listdir(f"/proc/{self._adapter.pid}/fd"))
        require(count <= most, f"the adapter has {count} open files")

    def scatter(self, operation: str, count: int) -> None:
        """Runs one batch of so many keys. All must succeed."""
        items = " ".join(f"key=scatter-{number} value=1" for number in range(count))
        reply = self._adapter.call(f"batch op={operation} timeout=30000 {items}")
        failures = Counter(result for result in reply["result"] if result.startswith((b"!", b"?")))
        require(len(reply["result"]) == count and not failures, f"it has failed: {failures or reply.line[:200]}")

    def scatter_until(self, operation: str, count: int, check: Callable[[], None]) -> None:
        """Repeats the batch until the check passes. A failure of the batch is final."""
        deadline = time.monotonic() + PATIENCE
        while True:
            self.scatter(operation, count)
            try:
                return check()
            except Failure:
                if deadline < time.monotonic():
                    raise


def check_connections(counts: list[int], least: int, most: int) -> None:
    require(all(least <= count <= most for count in counts), f"there are {counts} connections")


def connections_by_node(nodes: ScriptedCluster) -> list[int]:
    return [sum(connection.fileno() >= 0 for connection in node.connections) for node in nodes.nodes]
