"""Runs the lines `get KEY` and `put KEY` with the Python client, and prints `ok` or the error of each.

Usage: one_by_one.py TIMEOUT ADDRESS...
"""

import sys

import rondo

with rondo.Client(*sys.argv[2:], timeout=float(sys.argv[1])) as client:
    for line in sys.stdin:
        verb, key = line.split()
        try:
            if verb == "put":
                client.put(key, "v")
            elif client.get(key) != b"v":
                raise rondo.RondoError("the value is missing")
            print("ok", flush=True)
        except rondo.RondoError as error:
            print(repr(error), flush=True)
