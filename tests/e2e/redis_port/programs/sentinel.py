"""Counts for ever through whichever node the Sentinels name.  Usage: sentinel.py HOST:PORT...

Prints the port of the node and the count for each answer.  The nodes themselves answer as Sentinels.
"""

import sys

import redis
from redis.sentinel import Sentinel

nodes = [(host, int(port)) for host, port in (address.rsplit(":", 1) for address in sys.argv[1:])]
sentinel = Sentinel(nodes, socket_timeout=0.5)
client = sentinel.master_for("mymaster", socket_timeout=0.5)
while True:
    try:
        count = client.incr("visits")
        print(sentinel.discover_master("mymaster")[1], count, flush=True)
    except redis.RedisError:
        pass
