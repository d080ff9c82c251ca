"""Measures this client and redis-py with hiredis in turns, and prints JSON: `cargo xtask bench --only python`.

Arguments: the client address and the Redis address of one node, and the seconds for each case.
"""

import asyncio
import json
import statistics
import sys
import time
from collections.abc import Awaitable, Callable

import redis
import redis.asyncio
import redis.utils

import rondo

KEYS = [f"key-{number}" for number in range(100)]
VALUE = b"v" * 1024
TASKS = 50
ROUNDS = 5


def measure(work: Callable[[], object], keys: int, seconds: float) -> tuple[float, float]:
    """Repeats `work`, which handles `keys` keys. Returns the process's CPU microseconds a key, and keys a second."""
    began, cpu, count = time.perf_counter(), time.process_time(), 0
    while (elapsed := time.perf_counter() - began) < seconds:
        work()
        count += keys
    return (time.process_time() - cpu) * 1e6 / count, count / elapsed


async def in_tasks(get: Callable[[str], Awaitable[object]], tasks: int) -> None:
    async def task() -> None:
        for key in KEYS:
            await get(key)

    await asyncio.gather(*(task() for _ in range(tasks)))


def main(address: str, redis_address: str, seconds: float) -> None:
    if not redis.utils.HIREDIS_AVAILABLE:
        sys.exit("install hiredis, so that redis-py is at its fastest")
    url, loop = f"redis://{redis_address}", asyncio.new_event_loop()
    theirs, theirs_async = redis.Redis.from_url(url), redis.asyncio.Redis.from_url(url)
    for key in KEYS:
        theirs.set(key, VALUE)
    ours, ours_async = rondo.Client(address, keyspace="db0"), rondo.AsyncClient(address, keyspace="db0")

    def pipeline() -> object:
        commands = theirs.pipeline(transaction=False)
        for key in KEYS:
            commands.get(key)
        return commands.execute()

    if not ours.get_many(KEYS) == pipeline() == [VALUE] * len(KEYS):
        sys.exit("the clients read different values")
    cases: dict[tuple[str, str], tuple[int, Callable[[], object]]] = {
        ("get", "rondo-kv"): (1, lambda: [ours.get(key) for key in KEYS]),
        ("get", "redis-py"): (1, lambda: [theirs.get(key) for key in KEYS]),
        ("batch of 100 gets", "rondo-kv"): (1, lambda: ours.get_many(KEYS)),
        ("batch of 100 gets", "redis-py, pipeline"): (1, pipeline),
        ("batch of 100 gets", "redis-py, MGET"): (1, lambda: theirs.mget(KEYS)),
        ("asyncio, 1 task", "rondo-kv"): (1, lambda: loop.run_until_complete(in_tasks(ours_async.get, 1))),
        ("asyncio, 1 task", "redis-py"): (1, lambda: loop.run_until_complete(in_tasks(theirs_async.get, 1))),
        ("asyncio, 50 tasks", "rondo-kv"): (TASKS, lambda: loop.run_until_complete(in_tasks(ours_async.get, TASKS))),
        ("asyncio, 50 tasks", "redis-py"): (TASKS, lambda: loop.run_until_complete(in_tasks(theirs_async.get, TASKS))),
    }
    figures: dict[tuple[str, str], list[tuple[float, float]]] = {name: [] for name in cases}
    for _ in range(ROUNDS):
        for name, (tasks, work) in cases.items():
            figures[name].append(measure(work, tasks * len(KEYS), seconds / ROUNDS / 2))
    rows = []
    for (case, client), rounds in figures.items():
        cpu, rate = (statistics.median(column) for column in zip(*rounds, strict=True))
        rows.append({"case": case, "client": client, "cpu_micros": cpu, "rate": rate})
    print(json.dumps(rows))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], float(sys.argv[3]))
