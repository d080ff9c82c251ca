"""Cancellation, greenlets, the end of the interpreter, and odd arguments."""

import asyncio
import contextlib
import gc
import math
import os
import select
import subprocess
import sys
from datetime import timedelta
from decimal import Decimal
from fractions import Fraction

import pytest
from conftest import eventually

import rondo


def run_program(cluster, source):
    environment = {**os.environ, "RONDO_ADDR": ",".join(cluster.addresses)}
    done = subprocess.run([sys.executable, "-c", source], env=environment, capture_output=True, text=True, timeout=90)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_a_task_that_is_cancelled_as_its_lock_arrives_holds_nothing(cluster, client, key):
    observer = client.using("registers")

    async def main():
        registers = rondo.AsyncClient(*cluster.addresses, keyspace="registers", timeout=60)
        task = asyncio.ensure_future(registers.lock(key, lease=600).acquire())
        await asyncio.sleep(0)
        # The loop stands still until the result waits for it. It then runs the delivery first, and the timer second.
        completions = rondo._running._completions[asyncio.get_running_loop()]
        eventually(lambda: select.select([completions], [], [], 0)[0])
        asyncio.get_running_loop().call_later(0, task.cancel)
        with pytest.raises(asyncio.CancelledError) as cancelled:
            await task
        return cancelled

    kept_with_its_traceback = asyncio.run(main())
    eventually(lambda: observer.get(key) is None)
    assert kept_with_its_traceback.tb


GREEN = {
    "gevent": "from gevent import monkey, spawn; monkey.patch_all(); end = lambda greenlet: greenlet.get()",
    "eventlet": "from eventlet import monkey_patch, spawn; monkey_patch(); end = lambda greenlet: greenlet.wait()",
}


@pytest.mark.parametrize("library", GREEN)
def test_a_waiting_greenlet_lets_the_holder_of_its_lock_run(cluster, library):
    program = f"""
{GREEN[library]}
import time, rondo
client = rondo.Client(keyspace="registers", timeout=60)
def work():
    with client.lock("{library}", lease=60):
        time.sleep(0.05)
        return client.add("{library}:count")
with client.lock("{library}", lease=60):
    killed = spawn(work)
    time.sleep(0.05)
    killed.kill()
print(sorted(map(end, [spawn(work) for _ in range(3)])))
"""
    assert run_program(cluster, program) == "[1, 2, 3]\n"


@pytest.mark.parametrize("is_over_tcp", [False, True])
@pytest.mark.parametrize("library", GREEN)
def test_a_thousand_waiting_greenlets_need_few_descriptors(cluster, library, is_over_tcp):
    program = f"""
{GREEN[library]}
import resource, rondo
rondo._wake_up.OVER_TCP = {is_over_tcp}
resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256))
client = rondo.Client(timeout=60)
def work(number):
    client.put(f"{library}:{{number}}", str(number))
    return int(client.get(f"{library}:{{number}}"))
print(list(map(end, [spawn(work, number) for number in range(1000)])) == list(range(1000)))
"""
    assert run_program(cluster, program) == "True\n"


def test_a_negative_bound_of_connections_is_refused():
    with pytest.raises(rondo.InvalidArgumentError, match="max_connections"):
        rondo.Client(max_connections=-1)


def test_the_native_module_calls_no_python_code(cluster, client, key):
    """A daemon thread that the interpreter ends in such code aborts the process."""
    native, called = [], []

    def trace(frame, event, function):
        if event == "call" and native:
            called.append(f"{native[-1]} calls {frame.f_code.co_name}")
        elif event.startswith("c_") and type(getattr(function, "__self__", None)).__module__ == "rondo._native":
            native.append(function.__name__) if event == "c_call" else native.pop()

    async def in_a_loop():
        await rondo.AsyncClient(*cluster.addresses, timeout=60).read(key)

    gc.disable()
    sys.setprofile(trace)
    try:
        client.put_many(((name, "v") for name in [key]), ttl=Fraction(600))
        client.get_many(name for name in [key])
        client.batch([rondo.Get(key), rondo.Put(key, "v"), rondo.Get("")])
        client.using("registers").add(key)
        next(client.watch(key)), next(client.feed(key))
        for ttl in [0, -1]:
            with pytest.raises(rondo.InvalidArgumentError):
                client.put(key, "v", ttl=ttl)
        asyncio.run(in_a_loop())
    finally:
        sys.setprofile(None)
        gc.enable()
    assert not called


NUMBERS = [0, -1, -0.0, 1e-12, 1, 2**16, 1e12, 2**63, 2**64, 1e19, 1e300, 10**400, math.inf, -math.inf, math.nan, True]
OTHERS = [
    None,
    "",
    "1",
    "\ud800",
    b"\xff",
    b"x" * 70_000,
    1j,
    Decimal("1e30"),
    timedelta.max,
    timedelta.min,
    [],
    (0, 0),
]
CALLS = {
    "timeout": lambda client, key, odd: (client.using(timeout=odd).ping(), client.using(timeout=odd).get_many([key])),
    "staleness": lambda client, key, odd: client.using(max_staleness=odd, watched=True).get(key),
    "r": lambda client, key, odd: client.using(r=odd).get(key),
    "w": lambda client, key, odd: client.using(w=odd).put(key, "v"),
    "keyspace": lambda client, key, odd: client.using(odd).get(key),
    "key": lambda client, key, odd: client.get(odd),
    "keys": lambda client, key, odd: client.get_many(odd),
    "value": lambda client, key, odd: client.put(key, odd),
    "items": lambda client, key, odd: client.put_many(odd),
    "ttl": lambda client, key, odd: client.put(key, "v", ttl=odd),
    "ttl of a batch": lambda client, key, odd: client.batch([rondo.Put(key, "v", ttl=odd)]),
    "ttl of a register": lambda client, key, odd: client.using("registers").update(key, lambda _: "v", ttl=odd),
    "keep_expiry": lambda client, key, odd: client.using("registers").update(key, lambda _: "v", keep_expiry=odd),
    "context": lambda client, key, odd: client.delete(key, context=odd),
    "amount": lambda client, key, odd: client.using("registers").add(key, odd),
    "expected": lambda client, key, odd: client.using("registers").compare_and_set(key, odd, "v"),
    "lease": lambda client, key, odd: take(client.using("registers").lock(key, lease=odd)),
    "wait": lambda client, key, odd: take(client.using("registers").lock(key, wait=odd)),
    "prefix": lambda client, key, odd: next(client.keys(odd), None),
    "watched key": lambda client, key, odd: next(client.watch(odd)),
    "cursor": lambda client, key, odd: next(client.feed(key, cursor=odd)),
    "part": lambda client, key, odd: next(client.feed(key, part=(0, odd))),
    "address": lambda client, key, odd: rondo.Client(odd),
}


def take(lock):
    with lock:
        pass


@pytest.mark.parametrize("parameter", CALLS)
def test_an_odd_argument_gives_a_result_or_an_ordinary_exception(client, key, parameter):
    for odd in NUMBERS + OTHERS:
        # A panic of native code is no `Exception`.
        with contextlib.suppress(rondo.RondoError, TypeError, ValueError, OverflowError):
            CALLS[parameter](client, key, odd)
        client.read(key)
