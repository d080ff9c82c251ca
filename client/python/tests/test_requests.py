"""Each request, through the blocking and the asyncio client."""

import asyncio
import inspect
import math
import re
from datetime import datetime, timedelta, timezone
from pathlib import Path

import pytest

import rondo


class Awaiting:
    """Gives an `AsyncClient` the interface of a `Client`, with a new event loop for each call."""

    def __init__(self, client):
        self.client = client

    def using(self, *arguments, **options):
        return Awaiting(self.client.using(*arguments, **options))

    def keys(self, prefix):
        async def collect():
            return [key async for key in self.client.keys(prefix)]

        return asyncio.run(collect())

    def __getattr__(self, name):
        return lambda *arguments, **options: asyncio.run(getattr(self.client, name)(*arguments, **options))


@pytest.fixture(params=["blocking", "asyncio"])
def either(request, cluster, client):
    return client if request.param == "blocking" else Awaiting(rondo.AsyncClient(*cluster.addresses, timeout=60))


def test_both_clients_have_the_same_documented_methods():
    def methods(kind):
        public = {name: method for name, method in inspect.getmembers(kind) if not name.startswith("_")}
        assert all(method.__doc__ for method in public.values())
        return {name: inspect.signature(method).parameters for name, method in public.items()}

    assert methods(rondo.Client) == methods(rondo.AsyncClient)


def test_text_and_bytes_are_stored_read_and_deleted(either, key):
    assert either.get(key) is None
    either.put(key, "grün")
    assert (either.get(key.encode()), either.get_text(key)) == ("grün".encode(), "grün")
    either.using(w="all", strict=True).put(key, bytearray(b""))
    assert either.using(r=1).get(key) == b""
    either.delete(key)
    assert not either.read(key)


def test_a_ttl_is_seconds_or_a_timedelta(either, key):
    for ttl in [3600, timedelta(hours=1)]:
        either.put(key, "v", ttl=ttl)
        assert timedelta(minutes=55) < either.read(key).expires_at - datetime.now(timezone.utc) < timedelta(minutes=61)
    either.put(key, "v", ttl=math.inf)
    assert either.read(key).expires_at is None


def test_update_and_compare_and_set_keep_an_expiry_if_asked(either, key):
    registers = either.using("registers")
    registers.update(key, lambda _: "1", ttl=3600, keep_expiry=True)
    first = registers.read(key).expires_at
    registers.update(key, lambda _: "2", ttl=60, keep_expiry=True)
    assert registers.compare_and_set(key, "2", "3", keep_expiry=True)
    assert first and registers.read(key).expires_at == first
    assert registers.compare_and_set(key, "3", "4") and registers.read(key).expires_at is None


def test_no_context_covers_a_sibling_that_its_owner_has_not_seen(either, key):
    carts = either.using("carts", w="all")
    assert carts.put(key, "apples").context
    pears = carts.put(key, "pears")
    assert pears.versions == 2
    assert carts.delete(key, context=pears.context).versions == 1
    assert carts.put(key, "pears").versions == 2
    with pytest.raises(rondo.SiblingsError):
        carts.get(key)
    assert carts.update(key, lambda values: b",".join(sorted(values))) == b"apples,pears"
    carts.put(key, "none", context=carts.read(key).context)
    assert carts.get(key) == b"none"


def test_one_of_several_siblings_is_not_the_value_of_a_watched_key() -> None:
    state = rondo.KeyState(b"cart", rondo.Entry([b"apples", b"pears"], b"", None))
    with pytest.raises(rondo.SiblingsError):
        _ = state.value


def test_registers_compare_and_count(either, key):
    registers = either.using("registers")
    assert registers.compare_and_set(key, None, "5")
    refused = registers.compare_and_set(key, None, "6")
    assert not refused and refused.value == b"5"
    assert (registers.add(key), registers.add(key, -10)) == (6, -4)
    with pytest.raises(rondo.ConflictError):
        registers.put(key, "stale", context=refused.context)
    assert registers.compare_and_set(key, "-4", "text")
    with pytest.raises(rondo.ConflictError, match="integer"):
        registers.add(key)
    assert registers.update(key, lambda _: None) is None and registers.get(key) is None


def test_batches_and_listings(either, key):
    items = {f"{key}:{number}": str(number) for number in range(2500)}
    either.put_many(items)
    assert either.get_many([*items, "absent"]) == [*(value.encode() for value in items.values()), None]
    assert sorted(either.keys(f"{key}:")) == sorted(name.encode() for name in items)
    results = either.batch([rondo.Put(key, "v", ttl=9), rondo.Get(f"{key}:1"), rondo.Get(""), rondo.Delete(f"{key}:2")])
    assert [type(it) for it in results] == [rondo.Written, rondo.Entry, rondo.InvalidArgumentError, rondo.Written]
    assert results[1].values == [b"1"] and either.get(f"{key}:2") is None


@pytest.mark.parametrize(
    ("call", "kind", "words"),
    [
        (lambda client: client.put("k", 7), TypeError, "not int"),
        (lambda client: client.get_many("key"), TypeError, "several keys"),
        (lambda client: client.put("k", b"x" * (2**20 + 1)), rondo.InvalidArgumentError, "at most 1048576"),
        (lambda client: client.put("k", "v", ttl=-1), ValueError, "seconds"),
        (lambda client: client.using(r="most"), rondo.InvalidArgumentError, "r: "),
        (lambda client: client.using("nowhere").get("k"), rondo.InvalidArgumentError, "no keyspace"),
        (lambda client: client.update("k", lambda _: "v"), rondo.InvalidArgumentError, "last write wins"),
        (lambda client: client.add("k"), rondo.InvalidArgumentError, "register keyspaces"),
        (lambda client: client.compare_and_set("k", None, "v"), rondo.InvalidArgumentError, "register keyspaces"),
        (lambda client: client.using("carts").update("k", lambda _: 1 / 0), ZeroDivisionError, "zero"),
    ],
)
def test_bad_arguments_are_named(either, call, kind, words):
    with pytest.raises(kind, match=words):
        call(either)


def test_the_examples_of_the_readme_run(cluster, monkeypatch):
    monkeypatch.setenv("RONDO_ADDR", cluster.addresses[0])
    readme = (Path(__file__).parent.parent / "README.md").read_text()
    examples = re.findall(r"```python\n(.*?)```", readme, re.DOTALL)
    assert len(examples) >= 3
    exec("\n".join(examples), {})
