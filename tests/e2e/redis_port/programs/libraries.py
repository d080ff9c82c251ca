"""Stores, breakers, locks and feature flags of Python programs.  Usage: libraries.py HOST PORT"""

import asyncio
import sys
import threading
import traceback
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import redis

host, port = sys.argv[1], int(sys.argv[2])
url = f"redis://{host}:{port}"
client = redis.Redis(host=host, port=port)


async def py_key_value() -> None:
    from key_value.aio.stores.redis import RedisStore

    async with RedisStore(url=url, default_collection="shop") as store:
        await store.put("cart", {"milk": 2}, ttl=60)
        await store.put_many(["a", "b"], [{"n": 1}, {"n": 2}])
        value, ttl = await store.ttl("cart")
        assert value == {"milk": 2} and ttl is not None and 0 < ttl <= 60
        assert await store.get_many(["a", "none"]) == [{"n": 1}, None]
        assert await store.delete_many(["a", "b"]) == 2 and await store.keys() == ["cart"]


def langgraph_cache() -> None:
    from langgraph.cache.redis import RedisCache

    cache: RedisCache[int] = RedisCache(client)
    price, stock = (("price",), "milk"), (("stock",), "milk")
    cache.set({price: (3, 60), stock: (7, None)})
    assert cache.get([price, stock]) == {price: 3, stock: 7}
    cache.clear([("price",)])
    assert cache.get([price, stock]) == {stock: 7}


def pybreaker() -> None:
    from pybreaker import STATE_CLOSED, STATE_OPEN, CircuitBreaker, CircuitBreakerError, CircuitRedisStorage

    one, other = [CircuitBreaker(fail_max=2, state_storage=CircuitRedisStorage(STATE_CLOSED, client)) for _ in "12"]
    for breaker, state in [(one, STATE_CLOSED), (other, STATE_OPEN)]:
        with suppress(ZeroDivisionError, CircuitBreakerError):
            breaker.call(lambda: 1 / 0)
        assert one.current_state == state
    assert CircuitRedisStorage(STATE_CLOSED, client).opened_at is not None


def powertools_idempotency() -> None:
    from aws_lambda_powertools.utilities.idempotency import idempotent_function
    from aws_lambda_powertools.utilities.idempotency.persistence.cache import CachePersistenceLayer

    paid: list[int] = []

    @idempotent_function(data_keyword_argument="order", persistence_store=CachePersistenceLayer(url=url, ssl=False))
    def pay(order: dict[str, int]) -> int:
        paid.append(order["id"])
        return len(paid)

    assert [pay(order={"id": number}) for number in (7, 7, 8)] == [1, 1, 2] and paid == [7, 8]


def cachelib() -> None:
    from cachelib import RedisCache

    cache = RedisCache(host=host, port=port, key_prefix="cachelib:")
    assert cache.set("cart", {"milk": 2}, timeout=60) and not cache.add("cart", 1) and cache.inc("visits", 2) == 2
    assert cache.set_many({"a": 1, "b": 2}) == ["a", "b"] and cache.get_many("a", "cart") == [1, {"milk": 2}]
    assert cache.clear() and not cache.has("cart")


def cache_control() -> None:
    import requests
    from cachecontrol import CacheControl
    from cachecontrol.caches.redis_cache import RedisCache

    class Page(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Cache-Control", "max-age=600")
            self.send_header("Content-Length", "4")
            self.end_headers()
            self.wfile.write(b"milk")

    def fetch() -> str:
        session = CacheControl(requests.Session(), RedisCache(client))
        session.trust_env = False
        return session.get(f"http://127.0.0.1:{server.server_port}/", timeout=30).text

    with HTTPServer(("127.0.0.1", 0), Page) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        assert fetch() == "milk"
    assert fetch() == "milk", "the server has stopped, so the page comes from the cache"


def django_constance() -> None:
    import django
    from django.conf import settings

    settings.configure(CONSTANCE_REDIS_CONNECTION=url, CONSTANCE_CONFIG={"DISCOUNT": (5, "in percent")})
    django.setup()
    from constance import config
    from constance.base import Config

    assert config.DISCOUNT == 5
    config.DISCOUNT = 10
    assert Config().DISCOUNT == 10


async def starsessions() -> None:
    from starsessions.stores.redis import RedisStore

    async with redis.asyncio.Redis(host=host, port=port) as connection:
        store = RedisStore(connection=connection)
        assert await store.write("ada", b"cart", lifetime=60, ttl=60) == "ada"
        assert await store.read("ada", lifetime=60) == b"cart" and 0 < await connection.ttl("starsessions.ada") <= 60
        await store.remove("ada")
        assert await store.read("ada", lifetime=60) == b""


def sherlock() -> None:
    from sherlock import RedisLock

    one, other = [RedisLock("till", client=client, expire=60) for _ in "12"]
    assert one.acquire() and other.locked() and not other.acquire(blocking=False)
    one.release()
    assert other.acquire(blocking=False)


def opentelemetry() -> None:
    from opentelemetry.instrumentation.redis import RedisInstrumentor
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    spans, provider, traced = InMemorySpanExporter(), TracerProvider(), redis.Redis(host=host, port=port)
    provider.add_span_processor(SimpleSpanProcessor(spans))
    RedisInstrumentor.instrument_client(traced, tracer_provider=provider)
    assert traced.set("traced", 1) and traced.get("traced") == b"1"
    assert [span.name for span in spans.get_finished_spans()] == ["SET", "GET"]


def launchdarkly() -> None:
    from ldclient.feature_store import CacheConfig
    from ldclient.integrations import Redis
    from ldclient.versioned_data_kind import FEATURES

    def flags(count: int) -> dict[Any, dict[str, Any]]:
        return {FEATURES: {f"f{n}": {"key": f"f{n}", "version": 1, "salt": "x" * 900} for n in range(count)}}

    writer, reader = [Redis.new_feature_store(url, caching=CacheConfig.disabled()) for _ in "12"]
    writer.init(flags(200))
    replacing = threading.Thread(target=lambda: [writer.init(flags(200)) for _ in range(5)])
    replacing.start()
    while replacing.is_alive():
        assert len(reader.all(FEATURES)) == 200, "a reader never finds a part of the flags"
    with suppress(redis.ResponseError):
        writer.init(flags(1200))
    assert reader.initialized and len(reader.all(FEATURES)) == 200, "too many flags leave the former ones"


async def glide() -> None:
    from glide import GlideClusterClient, GlideClusterClientConfiguration, NodeAddress

    settings = GlideClusterClientConfiguration([NodeAddress(host, port)], request_timeout=30_000)
    store = await GlideClusterClient.create(settings)
    assert await store.mset({"glide:a": "1", "glide:b": "2"}) == "OK" and await store.incr("glide:a") == 2
    assert await store.mget(["glide:a", "glide:b", "glide:c"]) == [b"2", b"2", None]
    assert await store.hset("glide:h", {"milk": "2"}) == 1 and await store.hgetall("glide:h") == {b"milk": b"2"}
    await store.close()


PROGRAMS: list[Callable[[], object]] = [
    py_key_value, langgraph_cache, pybreaker, powertools_idempotency, cachelib, cache_control, django_constance,
    starsessions, sherlock, opentelemetry, launchdarkly, glide,
]
failed = 0
for program in PROGRAMS:
    try:
        done = program()
        if asyncio.iscoroutine(done):
            asyncio.run(done)
        print(f"{program.__name__} works")
    except Exception:
        failed += 1
        print(f"{program.__name__} fails:\n{traceback.format_exc()}")
sys.exit(failed != 0)
