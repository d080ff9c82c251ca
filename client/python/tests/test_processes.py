"""Threads, forks, signals, logins and failing nodes."""

import asyncio
import contextlib
import multiprocessing
import os
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import eventually

import rondo


def test_a_forked_child_has_its_own_connections_and_not_its_parents_lock(cluster, client, key):
    registers = client.using("registers")

    def count():
        assert not lock.held
        lock.release()
        for _ in range(50):
            registers.add(key)
        assert asyncio.run(shared.get(f"{key}:lock"))
        client.close()

    shared = rondo.AsyncClient(*cluster.addresses, keyspace="registers", timeout=60)
    asyncio.run(shared.ping())
    with registers.lock(f"{key}:lock", lease=60) as lock:
        children = [multiprocessing.get_context("fork").Process(target=count) for _ in range(3)]
        for child in children:
            child.start()
        for _ in range(50):
            registers.add(key)
        for child in children:
            child.join(90)
        assert [child.exitcode for child in children] == [0, 0, 0] and lock.held
    assert registers.get(key) == b"200"


def test_locks_exclude_each_other_across_threads_and_tasks(cluster, client, key):
    fences = []

    def work(_):
        with client.using("registers").lock(key, lease=60) as lock:
            fences.append(lock.fence)
            with pytest.raises(rondo.LockTimeoutError), client.using("registers").lock(key, wait=0):
                pass
            fences.append(lock.fence)

    async def tasks():
        async def task():
            async with registers.lock(key, lease=60) as lock:
                fences.append(lock.fence)
                await registers.ping()
                fences.append(lock.fence)

        async with rondo.AsyncClient(*cluster.addresses, keyspace="registers", timeout=60) as registers:
            await asyncio.gather(*(task() for _ in range(4)))

    with ThreadPoolExecutor(4) as pool:
        done = pool.map(work, range(8))
        asyncio.run(tasks())
        list(done)
    assert fences == sorted(fences) and len(set(fences)) == 12


def test_a_lease_is_renewed_between_calls_and_its_loss_is_raised(cluster, client, key):
    other = rondo.Client(*cluster.addresses, keyspace="registers", timeout=60)
    with pytest.raises(rondo.LockLostError), client.using("registers").lock(key, lease=6) as lock:
        first_end = other.read(key).expires_at
        eventually(lambda: first_end < other.read(key).expires_at)
        other.delete(key)
        eventually(lambda: not lock.held)


def test_a_waiting_call_lets_other_threads_run_and_ends_with_ctrl_c(own_node):
    # A background process inherits SIGINT as ignored, and Python then installs no handler.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    client = rondo.Client(*own_node.addresses, timeout=60)
    client.put("k", "v")
    with own_node.frozen(1):
        began = time.monotonic()
        threading.Timer(0.2, os.kill, [os.getpid(), signal.SIGINT]).start()
        with pytest.raises(KeyboardInterrupt):
            client.get("k")
        assert time.monotonic() - began < 30
    assert client.get("k") == b"v"


def test_a_cancelled_wait_leaves_no_claim_on_the_lock(cluster, key):
    async def main():
        registers = rondo.AsyncClient(*cluster.addresses, keyspace="registers", timeout=60)
        async with registers.lock(key, lease=600):
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(registers.lock(key, lease=600).acquire(), 0.2)
        async with registers.lock(key, wait=60):
            pass

    asyncio.run(main())


def test_exceptions_say_whether_a_write_may_have_happened(own_node):
    client = rondo.Client(*own_node.addresses)
    client.put("k", "v")
    hasty = client.using(timeout=1)
    with own_node.frozen(1):
        with pytest.raises(rondo.OutcomeUnknownError):
            hasty.put("k", "w")
        with pytest.raises(rondo.UnavailableError):
            hasty.get("k")
    own_node.signal(1, signal.SIGKILL)

    def is_known_to_fail():
        with pytest.raises((rondo.NotAppliedError, rondo.OutcomeUnknownError)) as caught:
            hasty.put("k", "x")
        error = caught.value
        return isinstance(error, rondo.NotAppliedError) and error.retryable and error.kind == "unreachable"

    # The kernel closes the sockets of a killed process one by one, and a put on an open one has an unknown outcome.
    eventually(is_known_to_fail)


@pytest.mark.parametrize("node", [1, 2, 3])
def test_a_client_starts_and_reads_whichever_node_hangs(cluster, client, key, node):
    keys = [f"{key}:{number}" for number in range(20)]
    client.put_many(dict.fromkeys(keys, "v"))
    with cluster.frozen(node), rondo.Client(*cluster.addresses, timeout=60) as started:
        began = time.monotonic()
        assert {each.get(key) for each in (client, started) for key in keys} == {b"v"}
        assert time.monotonic() - began < 30
    eventually(lambda: cluster.run("status", check=False).returncode == 0)


def test_the_timeout_limits_the_first_calls_too(own_node):
    async def main():
        client = rondo.AsyncClient(*own_node.addresses, timeout=0.3)
        calls = [client.put("k", "v") for _ in range(30)]
        errors = await asyncio.wait_for(asyncio.gather(client.ping(), *calls, return_exceptions=True), 30)
        assert {type(error) for error in errors} == {rondo.UnavailableError}

    with own_node.frozen(1):
        asyncio.run(main())


def test_a_login_over_tls(own_node):
    password = own_node.run("user", "create", "shop", "--write", "default").stdout.strip()
    ca_file = own_node.directory / "ca.pem"
    ca_file.write_text(own_node.run("cluster", "ca").stdout)
    with rondo.Client(*own_node.addresses, user="shop", password=password, ca_file=ca_file) as shop:
        shop.put("k", "v")
        with pytest.raises(rondo.InvalidArgumentError, match="lacks the right"):
            shop.using("carts").put("k", "v")
    with pytest.raises(rondo.NotAppliedError, match="login refused"):
        rondo.Client(*own_node.addresses, user="shop", password="wrong").put("k", "v")


def succeeds(call):
    with contextlib.suppress(rondo.RondoError):
        return call()


def test_a_client_follows_new_keyspaces_members_and_rights(own_node):
    password = own_node.run("user", "create", "shop", "--write", "default").stdout.strip()
    with rondo.Client(*own_node.addresses, user="shop", password=password) as shop:
        later = shop.using("later")
        assert not succeeds(lambda: later.add("k"))
        own_node.run("keyspace", "create", "later", "--policy", "register")
        own_node.run("user", "set", "shop", "--write", "later")
        eventually(lambda: succeeds(lambda: later.update("k", lambda _: "v")))
        eventually(lambda: not succeeds(lambda: shop.put("k", "v")))

        own_node.run("user", "set", "shop", "--write", "default")
        with own_node.added_node():
            eventually(lambda: succeeds(lambda: shop.using(w=2).put("k", "v")))
            eventually(lambda: own_node.run("cluster", "status", check=False).returncode == 0)
            eventually(lambda: succeeds(lambda: shop.using(r=2).get("k")))
            # The client was never given the address of the new member.
            with own_node.frozen(1):
                eventually(lambda: succeeds(lambda: shop.using(r=1).get("k")) == b"v")
