"""The client inside a program that has a quota, deadlines, cancellations and changing secrets."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from conftest import Cluster, eventually, free_base_port, started

import rondo


def test_many_threads_run_at_the_quota(own_node: Cluster) -> None:
    own_node.run("quota", "set", "--user=anonymous", "--requests=500")
    with rondo.Client(*own_node.addresses, timeout=60) as client, ThreadPoolExecutor(128) as threads:
        assert set(threads.map(client.get, map(str, range(2500)))) == {None}


def test_the_context_of_an_absent_key_deletes_nothing(client: rondo.Client, key: str) -> None:
    carts = client.using("carts")
    absent = carts.read(key).context
    carts.put(key, "apples")
    carts.delete(key, context=absent)
    assert isinstance(carts.batch([rondo.Delete(key, absent)])[0], rondo.Written)
    assert carts.get(key) == b"apples"


def test_the_wait_for_a_lock_ends_although_the_node_hangs(own_node: Cluster) -> None:
    async def acquire(client: rondo.AsyncClient) -> None:
        with pytest.raises(rondo.UnavailableError):
            await asyncio.wait_for(client.lock("job", wait=0.2).acquire(), 30)

    connected, new = (rondo.AsyncClient(*own_node.addresses, keyspace="registers", timeout=60) for _ in range(2))
    asyncio.run(connected.get("job"))
    with own_node.frozen(1):
        asyncio.run(acquire(connected))
        asyncio.run(acquire(new))


def test_a_release_outlives_its_cancelled_task_and_the_client(cluster: Cluster, client: rondo.Client, key: str) -> None:
    async def main() -> None:
        async with rondo.AsyncClient(*cluster.addresses, keyspace="registers", timeout=60) as holder:
            lock = holder.lock(key, lease=3600)
            assert await lock.acquire()
            release = asyncio.create_task(lock.release())
            await asyncio.sleep(0)
            release.cancel()
            with suppress(asyncio.CancelledError):
                await release

    asyncio.run(main())
    eventually(lambda: client.using("registers").get(key) is None)


def test_a_client_that_connects_again_uses_no_other_cluster(tmp_path_factory: pytest.TempPathFactory) -> None:
    base = free_base_port()
    with started(tmp_path_factory.mktemp("own"), 1, base) as own, rondo.Client(*own.addresses, timeout=60) as client:
        client.put("k", "v")
    other = started(tmp_path_factory.mktemp("other"), 1, base)
    with other, pytest.raises(rondo.NotAppliedError, match="another cluster"):
        client.put("k", "v")


def test_a_changed_password_needs_no_new_client(own_node: Cluster, tmp_path: Path) -> None:
    def is_served() -> bool:
        with suppress(rondo.RondoError):
            return client.get("k") is None
        return False

    file = tmp_path / "password"
    file.write_text(own_node.run("user", "create", "shop", "--write", "default").stdout)
    client = rondo.Client(*own_node.addresses, user="shop", password_file=file)
    eventually(is_served)
    own_node.run("user", "remove", "shop")
    eventually(lambda: not is_served())
    file.write_text(own_node.run("user", "create", "shop", "--write", "default").stdout)
    eventually(is_served)


def test_a_password_in_the_wrong_place_is_not_shown() -> None:
    with pytest.raises(rondo.InvalidArgumentError) as in_address:
        rondo.Client("shop:secret@127.0.0.1")
    with pytest.raises(rondo.InvalidArgumentError) as as_file:
        rondo.Client(user="shop", password_file="secret")
    shown = in_address.value, as_file.value, vars(rondo.Client(user="shop", password="secret"))
    assert "secret" not in repr(shown)


def test_sites_come_from_an_argument_or_a_variable(cluster: Cluster, key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    absent = f"127.0.0.1:{free_base_port()}"
    monkeypatch.setenv("RONDO_ADDR", absent)
    monkeypatch.setenv("RONDO_SITES", f"{','.join(cluster.addresses)}; {absent}")
    for client in (rondo.Client(), rondo.Client(sites=[cluster.addresses, absent])):
        for _ in range(2):
            client.put(key, "x")
            client.close()
    for sites in ("a;", [], [["a"], []], "a;user@b"):
        with pytest.raises(rondo.InvalidArgumentError):
            rondo.Client(sites=sites)
    with pytest.raises(rondo.InvalidArgumentError, match="either"):
        rondo.Client("a", sites="a;b")
