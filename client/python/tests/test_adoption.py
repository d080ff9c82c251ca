"""A new user's first day: import a table, run carts while a node is killed, export and compare."""

import csv
import json
import signal
from concurrent.futures import ThreadPoolExecutor

from conftest import eventually

import rondo

WRITERS, ITEMS = 6, 50


def items_of(carts):
    return {item for cart in carts for item in json.loads(cart)}


def test_import_carts_a_kill_and_export(own_cluster):
    rows = [{"id": f"{number:06}", "name": f'Zoë "{number}", jr.', "note": "two\nlines"} for number in range(100_000)]
    with open(own_cluster.directory / "users.csv", "w", newline="", encoding="utf-8") as file:
        table = csv.DictWriter(file, rows[0])
        table.writeheader()
        table.writerows(rows)
    own_cluster.run("import", "users.csv", "--key", "id")

    carts = rondo.Client(*own_cluster.addresses, keyspace="carts", timeout=60)

    def shop(writer):
        for item in range(ITEMS):
            carts.update("cart", lambda seen, new=f"{writer}-{item}": json.dumps(sorted(items_of(seen) | {new})))

    with ThreadPoolExecutor(WRITERS) as pool:
        done = pool.map(shop, range(WRITERS))
        eventually(lambda: len(items_of(carts.read("cart").values)) > 20)
        own_cluster.signal(carts_coordinator(own_cluster), signal.SIGKILL)
        list(done)
    assert len(items_of(carts.read("cart").values)) == WRITERS * ITEMS

    exported = map(json.loads, own_cluster.run("export").stdout.splitlines())
    assert sorted((line["key"], json.loads(line["value"])) for line in exported) == [(row["id"], row) for row in rows]


def carts_coordinator(cluster):
    answer = json.loads(cluster.run("get", "cart", "--keyspace", "carts", "--json").stdout)
    nodes = json.loads(cluster.run("ring", "--json").stdout)["nodes"]
    return next(int(node["name"][1:]) for node in nodes if answer["receipt"]["coordinator"] in node.values())
