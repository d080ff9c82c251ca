"""Writes and reads keys of all hash slots for ever, as a cluster client.  Usage: cluster.py HOST:PORT...

Prints when each round has begun, in milliseconds of Unix time, after the round has succeeded.
"""

import sys
import time

import redis
from redis.cluster import ClusterNode, RedisCluster

nodes = [ClusterNode(host, int(port)) for host, port in (address.rsplit(":", 1) for address in sys.argv[1:])]
client = RedisCluster(startup_nodes=nodes, decode_responses=True)
assert len(client.get_primaries()) == len(nodes), client.get_primaries()

# All nodes together list each key once.
client.mset_nonatomic({f"listed{number}": number for number in range(20)})
assert len(list(client.scan_iter("listed*"))) == 20
with client.pipeline() as pipe:
    assert pipe.set("{cart}milk", 1).incr("{cart}milk").get("{cart}milk").execute() == [True, 2, "2"]

number = 0
while True:
    begun = time.time()
    try:
        for key in range(20):
            number += 1
            client.set(f"key{key}", number)
            assert client.get(f"key{key}") == str(number)
        print(int(begun * 1000), flush=True)
    except redis.RedisError as error:
        print(type(error).__name__, error, file=sys.stderr)
