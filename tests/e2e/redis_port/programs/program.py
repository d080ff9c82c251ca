"""What programs do with redis-py.  Usage: program.py HOST PORT"""

import sys
import threading

import redis

host, port = sys.argv[1], int(sys.argv[2])

for protocol in (2, 3):
    client = redis.Redis(host=host, port=port, protocol=protocol, decode_responses=True)
    assert client.ping()
    client.delete("cart", "visits", "basket", "lock")
    assert client.set("cart", "milk", ex=100) is True
    assert client.get("cart") == "milk" and 98 <= client.ttl("cart") <= 100
    assert client.set("cart", "bread", nx=True) is None
    assert client.mget("cart", "nothing") == ["milk", None]
    assert client.incr("visits") == 1 and client.incrbyfloat("visits", 0.5) == 1.5
    assert client.getdel("cart") == "milk" and client.exists("cart") == 0

    # A pipeline is a transaction, unless it is told not to be.
    with client.pipeline() as pipe:
        assert pipe.set("basket", 1).incr("basket").get("basket").execute() == [True, 2, "2"]
    with client.pipeline(transaction=False) as pipe:
        for number in range(500):
            pipe.set(f"key{number}", number)
            pipe.get(f"key{number}")
        replies = pipe.execute()
        assert replies[0::2] == [True] * 500 and replies[1::2] == [str(number) for number in range(500)]

    # Optimistic locking: ten threads add ten times each.
    client.set("basket", 0)

    def add(pipe):
        present = int(pipe.get("basket"))
        pipe.multi()
        pipe.set("basket", present + 1)

    def shop():
        for _ in range(10):
            client.transaction(add, "basket")

    threads = [threading.Thread(target=shop) for _ in range(10)]
    [thread.start() for thread in threads]
    [thread.join() for thread in threads]
    assert client.get("basket") == "100", client.get("basket")

    client.delete("user")
    assert client.hset("user", mapping={"name": "ada", "visits": 1}) == 2 and client.hincrby("user", "visits", 1) == 2
    assert client.hgetall("user") == {"name": "ada", "visits": "2"}

    # Each key once, in pages of any size.
    listed = sorted(client.scan_iter(match="key*", count=50))
    assert listed == sorted(f"key{number}" for number in range(500)), len(listed)
    assert sorted(client.keys("key1?")) == [f"key1{digit}" for digit in range(10)]
    assert client.dbsize() >= 500

    try:
        client.lpush("list", 1)
        raise AssertionError("there are no lists")
    except redis.ResponseError as error:
        assert "rondo has no lists" in str(error), error
    assert client.info()["redis_version"] == "7.2.0"
    assert client.client_list()[0]["lib-name"].startswith("redis-py")
    other = redis.Redis(host=host, port=port, db=3, protocol=protocol)
    other.set("cart", "eggs")
    assert other.get("cart") == b"eggs" and client.get("cart") is None
from redis.sentinel import Sentinel

assert Sentinel([(host, port)]).discover_master("mymaster") == (host, port)
print("redis-py works")
