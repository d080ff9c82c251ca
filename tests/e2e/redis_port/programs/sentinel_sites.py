"""Counts in three threads through the nodes of two sites.  Usage: sentinel_sites.py HOST:PORT...

Answers each line of its input with `ok`, or with what is wrong. `advance` waits until each thread has counted on.
`balance` compares the counter with the replies, and begins a new one.
"""

import sys
import threading
import time
from pathlib import Path
from typing import Any

import redis

PAGE = Path(__file__).resolve().parents[4] / "docs/redis.md"


def connect() -> Any:
    """Runs the manual's program for two sites, with the given nodes."""
    program = next(block for block in PAGE.read_text().split("```") if "class Store" in block).removeprefix("python")
    nodes = [(host, int(port)) for host, port in (address.rsplit(":", 1) for address in sys.argv[1:])]
    names: dict[str, Any] = {"given": nodes}
    exec(program.replace("Sentinel(nodes", "Sentinel(given"), names)  # noqa: S102
    return names["store"]


# Threads that share a `Sentinel` can lose entries of its list, which redis-py reorders without a lock.
clients = [connect() for _ in range(3)]
errors: list[str] = []


def count(index: int, key: str, sums: list[int], stop: threading.Event) -> None:
    while not stop.wait(0.002):
        try:
            if index == 0:
                sums.append(clients[index].eval("return redis.call('INCR', KEYS[1])", 1, f"{key}-script"))
            else:
                sums.append(clients[index].incr(key))
        except redis.RedisError as error:
            errors.append(f"{error!r}: {error}")


def run(key: str) -> bool:
    """Counts under `key` until the next `balance`. Returns false at the end of the input."""
    sums: list[list[int]] = [[] for _ in clients]
    stop = threading.Event()
    threads = [threading.Thread(target=count, args=(i, key, own, stop), daemon=True) for i, own in enumerate(sums)]
    for thread in threads:
        thread.start()
    while (command := sys.stdin.readline().strip()) == "advance":
        wanted = [len(own) + 3 for own in sums]
        while not errors and any(len(own) < least for own, least in zip(sums, wanted, strict=True)):
            time.sleep(0.01)
        report()
    stop.set()
    for thread in threads:
        thread.join()
    for name, replies in ((f"{key}-script", sums[0]), (key, sorted(sums[1] + sums[2]))):
        if replies != list(range(1, int(clients[0].get(name) or 0) + 1)):
            errors.append(f"{name} is {clients[0].get(name)!r} after {len(replies)} additions")
    report()
    return command == "balance"


def report() -> None:
    print("; ".join(errors) or "ok", flush=True)
    errors.clear()


number = 0
while run(f"count-{number}"):
    number += 1
