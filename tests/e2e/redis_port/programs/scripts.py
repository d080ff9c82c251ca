"""Locks and limits of Python programs, which are scripts.  Usage: scripts.py HOST:PORT...  (nodes of one cluster)"""

import sys
import threading

import limits
import redis
import redlock

nodes = [address.rsplit(":", 1) for address in sys.argv[1:]]
clients = [redis.Redis(host=host, port=int(port), decode_responses=True) for host, port in nodes]
first, last = clients[0], clients[-1]

# The lock of redis-py.
first.delete("door", "gate")
lock = first.lock("door", timeout=10)
assert lock.acquire() and not last.lock("door", timeout=10).acquire(blocking=False)
assert lock.extend(10) and 10 < first.ttl("door") <= 20 and lock.reacquire() and lock.owned()
lock.release()
try:
    lock.release()
    raise AssertionError("it is released already")
except redis.exceptions.LockError:
    pass

# Who has the lock reads and writes without haste: nobody comes in between, whichever node is asked.
first.set("shelf", 0)
ROUNDS = 5


def shop(client):
    for _ in range(ROUNDS):
        with client.lock("door", timeout=60, sleep=0.01):
            client.set("shelf", int(client.get("shelf")) + 1)


threads = [threading.Thread(target=shop, args=[client]) for client in clients * 2]
[thread.start() for thread in threads]
[thread.join() for thread in threads]
assert first.get("shelf") == str(ROUNDS * len(threads)), first.get("shelf")

# So does a script.
add_one = first.register_script("redis.call('set', KEYS[1], (redis.call('get', KEYS[1]) or 0) + 1)")
threads = [
    threading.Thread(target=lambda client=client: [add_one(["shelf"], client=client) for _ in range(ROUNDS)])
    for client in clients * 2
]
[thread.start() for thread in threads]
[thread.join() for thread in threads]
assert first.get("shelf") == str(2 * ROUNDS * len(threads)), first.get("shelf")

# Redlock, with rondo as its only server.
(host, port), *_ = nodes
manager = redlock.Redlock([{"host": host, "port": int(port), "db": 0}], retry_count=1)
held = manager.lock("gate", 10_000)
assert held and not manager.lock("gate", 10_000)
manager.unlock(held)
assert manager.lock("gate", 10_000)

# A rate limiter.
limiter = limits.strategies.FixedWindowRateLimiter(limits.storage.storage_from_string(f"redis://{host}:{port}"))
three = limits.parse("3/hour")
assert [limiter.hit(three, "ada") for _ in range(5)] == [True, True, True, False, False]
assert limiter.hit(three, "bob") and limiter.get_window_stats(three, "ada").remaining == 0

# A pipeline loads its scripts first.
add = first.register_script("return redis.call('incrby', KEYS[1], ARGV[1])")
first.delete("sum")
first.script_flush()
with first.pipeline(transaction=False) as pipe:
    add(["sum"], [2], client=pipe)
    add(["sum"], [3], client=pipe)
    assert pipe.execute() == [2, 5]
print("scripts work")
