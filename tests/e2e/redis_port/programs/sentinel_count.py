"""Counts for ever through Sentinels, with default settings.  Usage: sentinel_count.py HOST:PORT...

Prints each sum, or `error` and its message.
"""

import sys
import time

import redis
from redis.sentinel import Sentinel

nodes = [(host, int(port)) for host, port in (address.rsplit(":", 1) for address in sys.argv[1:])]
store = Sentinel(nodes).master_for("mymaster")
while True:
    try:
        print(store.incr("count"), flush=True)
    except redis.RedisError as error:
        print("error", error, flush=True)
    time.sleep(0.02)
