"""Caches, sessions, locks and limits of Python programs.  Usage: programs.py HOST PORT"""

import asyncio
import sys
import time
import traceback

import redis

host, port = sys.argv[1], int(sys.argv[2])
url = f"redis://{host}:{port}"
client = redis.Redis(host=host, port=port, decode_responses=True)


def django_redis():
    import django
    from django.conf import settings

    options = {"CLIENT_CLASS": "django_redis.client.DefaultClient"}
    cache_settings = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"{url}/1", "OPTIONS": options}
    settings.configure(CACHES={"default": cache_settings})
    django.setup()
    from django.core.cache import cache

    cache.set("cart", {"milk": 2}, timeout=100)
    assert cache.get("cart") == {"milk": 2} and 98 <= cache.ttl("cart") <= 100
    assert cache.set("cart", 1, nx=True) is False and cache.persist("cart") and cache.ttl("cart") is None
    assert cache.expire("cart", 50) and cache.incr("visits", 2, ignore_key_check=True) == 2
    with cache.lock("door", timeout=10):
        assert not cache.lock("door", timeout=10).acquire(blocking=False)
    cache.set_many({"a": 1, "b": 2})
    assert sorted(cache.keys("*")) == ["a", "b", "cart", "visits"] and cache.delete_pattern("?") == 2
    assert cache.get_many(["a", "cart"]) == {"cart": {"milk": 2}}


def flask_caching():
    from flask import Flask
    from flask_caching import Cache

    app = Flask("shop")
    cache = Cache(app, config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": url, "CACHE_KEY_PREFIX": "flask:"})
    calls = []

    @cache.memoize(timeout=50)
    def price(article):
        calls.append(article)
        return {"milk": 1.5}.get(article)

    with app.app_context():
        assert [price("milk"), price("milk")] == [1.5, 1.5] and calls == ["milk"]
        cache.delete_memoized(price, "milk")
        assert price("milk") == 1.5 and calls == ["milk", "milk"]
        assert cache.set("a", 1) and cache.add("a", 2) is False and cache.get_many("a", "none") == [1, None]
        assert cache.delete_many("a") and cache.get("a") is None and cache.clear()


def flask_session():
    from flask import Flask, session
    from flask_session import Session

    app = Flask("shop")
    app.config.update(SESSION_TYPE="redis", SESSION_REDIS=redis.Redis(host=host, port=port))
    Session(app)

    @app.get("/visit")
    def visit():
        session["visits"] = session.get("visits", 0) + 1
        return str(session["visits"])

    @app.get("/leave")
    def leave():
        session.clear()
        return ""

    visitor = app.test_client()
    assert [visitor.get("/visit").text for _ in range(3)] == ["1", "2", "3"]
    assert app.test_client().get("/visit").text == "1"
    visitor.get("/leave")
    assert visitor.get("/visit").text == "1"


def dogpile():
    from dogpile.cache import make_region

    arguments = {"host": host, "port": port, "redis_expiration_time": 60, "distributed_lock": True, "thread_local_lock": False}
    region = make_region().configure("dogpile.cache.redis", expiration_time=30, arguments=arguments)
    calls = []

    @region.cache_on_arguments()
    def square(number):
        calls.append(number)
        return number * number

    assert [square(3), square(3)] == [9, 9] and calls == [3]
    square.invalidate(3)
    assert square(3) == 9 and calls == [3, 3]
    region.set_multi({"a": 1, "b": 2})
    assert region.get_multi(["a", "b"]) == [1, 2]
    region.delete_multi(["a", "b"])
    assert not region.get("a")


def beaker():
    from beaker.cache import CacheManager
    from beaker.util import parse_cache_config_options

    options = {"cache.type": "ext:redis", "cache.url": url, "cache.expire": 60}
    cache = CacheManager(**parse_cache_config_options(options)).get_cache("shop")
    assert cache.get("milk", createfunc=lambda: 5) == 5 and cache.get("milk", createfunc=lambda: 6) == 5
    cache.remove_value("milk")
    assert "milk" not in cache


def requests_cache():
    from requests_cache.backends import RedisCache

    cache = RedisCache("http", connection=redis.Redis(host=host, port=port))
    cache.redirects["a"] = "b"
    assert cache.redirects["a"] == "b" and len(cache.redirects) == 1 and list(cache.redirects) == ["a"]
    del cache.redirects["a"]
    assert "a" not in cache.redirects


def pottery_locks():
    from pottery import NextID, Redlock, redis_cache

    masters = {redis.Redis(host=host, port=port)}
    lock = Redlock(key="printer", masters=masters, auto_release_time=5)
    assert lock.acquire() and 0 < lock.locked() <= 5
    assert not Redlock(key="printer", masters=masters).acquire(blocking=False)
    lock.extend()
    lock.release()
    ids = NextID(key="orders", masters=masters)
    assert [next(ids), next(ids)] == [1, 2]


def throttled():
    from throttled import RateLimiterType, Throttled, per_min, store

    redis_store = store.RedisStore(server=url)
    for using in [RateLimiterType.FIXED_WINDOW, RateLimiterType.TOKEN_BUCKET, RateLimiterType.GCRA]:
        throttle = Throttled(using=using.value, quota=per_min(3, burst=3), store=redis_store)
        limited = [throttle.limit("ada").limited for _ in range(5)]
        assert limited == [False, False, False, True, True], (using, limited)


def django_ratelimit():
    from django.test import RequestFactory
    from django_ratelimit.core import is_ratelimited

    request = RequestFactory().get("/")
    ask = lambda: is_ratelimited(request, group="login", key="ip", rate="2/h", increment=True)  # noqa: E731
    assert [ask(), ask(), ask()] == [False, False, True]


async def aiocache():
    from aiocache import RedisCache
    from aiocache.lock import RedLock
    from aiocache.serializers import JsonSerializer

    async with RedisCache(endpoint=host, port=port, namespace="aio:", serializer=JsonSerializer()) as cache:
        await cache.set("cart", {"milk": 2}, ttl=50)
        assert await cache.get("cart") == {"milk": 2} and await cache.exists("cart")
        assert await cache.multi_set([["a", 1], ["b", 2]], ttl=5) and await cache.multi_get(["a", "b"]) == [1, 2]
        assert await cache.increment("visits", 3) == 3 and await cache.expire("visits", 5)
        async with RedLock(cache, "door", lease=5):
            await cache.set("cart", {"milk": 3})
        assert await cache.clear(namespace="aio:") and await cache.get("cart") is None


async def cashews():
    from cashews import Cache

    cache = Cache()
    cache.setup(url, client_side=False)
    calls = []

    @cache(ttl="1m", key="user:{name}")
    async def user(name):
        calls.append(name)
        return {"name": name}

    assert [await user("ada"), await user("ada")] == [{"name": "ada"}] * 2 and calls == ["ada"]
    assert await cache.incr("visits") == 1 and await cache.set_lock("door", "me", 5)
    assert not await cache.set_lock("door", "you", 5) and await cache.unlock("door", "me")
    await cache.delete_match("user:*")
    await user("ada")
    assert calls == ["ada", "ada"]
    await cache.close()


async def redis_asyncio():
    async with redis.asyncio.Redis(host=host, port=port) as shop:
        async with shop.lock("till", timeout=5):
            await asyncio.gather(*[shop.incr("sold") for _ in range(100)])
        assert await shop.get("sold") == b"100"


def feast_online_store():
    import datetime
    import tempfile

    import pandas
    from feast import Entity, FeatureStore, FeatureView, Field, FileSource, RepoConfig
    from feast.types import Float64, Int64
    from feast.value_type import ValueType

    with tempfile.TemporaryDirectory() as folder:
        now = datetime.datetime.now(datetime.timezone.utc)
        rows = pandas.DataFrame({"driver_id": range(300), "trips": range(300), "rating": 4.5, "event_timestamp": now})
        rows.to_parquet(f"{folder}/drivers.parquet")
        online = {"type": "redis", "connection_string": f"{host}:{port}"}
        settings = {"project": "rides", "provider": "local", "registry": f"{folder}/registry.db", "online_store": online}
        store = FeatureStore(config=RepoConfig(**settings, entity_key_serialization_version=3))
        driver = Entity(name="driver", join_keys=["driver_id"], value_type=ValueType.INT64)
        source = FileSource(path=f"{folder}/drivers.parquet", timestamp_field="event_timestamp")
        fields = [Field(name="trips", dtype=Int64), Field(name="rating", dtype=Float64)]
        store.apply([driver, FeatureView(name="stats", entities=[driver], schema=fields, source=source)])
        store.materialize(now - datetime.timedelta(hours=1), now + datetime.timedelta(hours=1))
        found = store.get_online_features(["stats:trips", "stats:rating"], [{"driver_id": 7}, {"driver_id": 999}])
        assert found.to_dict() == {"driver_id": [7, 999], "trips": [7, None], "rating": [4.5, None]}
        store.teardown()
        assert not client.keys("*rides")


PROGRAMS = [
    django_redis, django_ratelimit, flask_caching, flask_session, dogpile, beaker, requests_cache, pottery_locks,
    throttled, aiocache, cashews, redis_asyncio, feast_online_store,
]
failed = 0
for program in PROGRAMS:
    begun = time.monotonic()
    try:
        done = program()
        if asyncio.iscoroutine(done):
            asyncio.run(done)
        print(f"{program.__name__} works: {time.monotonic() - begun:.2f} s")
    except Exception:
        failed += 1
        print(f"{program.__name__} fails:\n{traceback.format_exc()}")
sys.exit(failed != 0)
