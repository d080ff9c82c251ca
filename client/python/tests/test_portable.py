"""The code that Windows uses: loops without `add_reader`, and wake-ups over TCP."""

import asyncio
import gc
import os
import socket
import threading

import pytest
from conftest import eventually

import rondo


class LoopWithoutReaders(asyncio.SelectorEventLoop):
    """Refuses what the default loop of Windows refuses."""

    def add_reader(self, *_):
        raise NotImplementedError


@pytest.fixture(autouse=True)
def over_tcp(monkeypatch):
    monkeypatch.setattr(rondo._wake_up, "OVER_TCP", True)


def run(coroutine):
    loop = LoopWithoutReaders()
    try:
        return loop.run_until_complete(coroutine)
    finally:
        loop.close()


def test_concurrent_calls_complete_in_a_loop_without_readers(cluster, key):
    async def main():
        async with rondo.AsyncClient(*cluster.addresses, timeout=60) as client:
            await asyncio.gather(*(client.put(f"{key}:{n}", str(n)) for n in range(200)))
            return [await client.get_text(f"{key}:{n}") for n in range(200)]

    assert run(main()) == [str(n) for n in range(200)]


def test_a_cancelled_wait_for_a_lock_holds_nothing(cluster, client, key):
    registers = client.using("registers")

    async def main():
        waiting = rondo.AsyncClient(*cluster.addresses, keyspace="registers", timeout=60)
        with registers.lock(key, lease=600), pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(waiting.lock(key, lease=600).acquire(), 0.2)
        async with waiting.lock(key, lease=600, wait=60) as lock:
            return lock.held

    assert run(main())


def test_ended_loops_leave_no_thread_and_no_socket(cluster, key):
    client = rondo.AsyncClient(*cluster.addresses, timeout=60)

    def is_clean():
        gc.collect()
        return all(thread.name != "rondo-relay" for thread in threading.enumerate())

    async def main():
        assert await client.get(key) is None
        assert not is_clean()

    eventually(is_clean)
    before = len(os.listdir("/proc/self/fd"))
    for _ in range(20):
        run(main())
    eventually(is_clean)
    client.close()
    eventually(lambda: len(os.listdir("/proc/self/fd")) <= before)


def test_the_queue_is_a_tcp_socket_on_the_loopback():
    queue = rondo._wake_up.new_queue()
    with socket.socket(fileno=socket.dup(queue.fileno())) as reader:
        assert (reader.family, reader.getpeername()[0]) == (socket.AF_INET, "127.0.0.1")
