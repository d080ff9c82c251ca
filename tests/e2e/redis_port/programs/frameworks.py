"""Django's cache and sessions, and the rate limiter of Flask.  Usage: frameworks.py HOST PORT"""

import sys

import django
from django.conf import settings

url = f"redis://{sys.argv[1]}:{sys.argv[2]}"
cache_settings = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": url}
settings.configure(CACHES={"default": cache_settings}, SESSION_ENGINE="django.contrib.sessions.backends.cache")
django.setup()

from django.contrib.sessions.backends.cache import SessionStore  # noqa: E402
from django.core.cache import cache  # noqa: E402

cache.set("cart", {"milk": 2}, timeout=100)
assert cache.get("cart") == {"milk": 2} and cache.get("nothing", "none") == "none"
assert cache.add("cart", 1) is False and cache.add("lock", 1, timeout=5) is True
cache.set("visits", 1)
assert cache.incr("visits") == 2 and cache.decr("visits", 2) == 0
cache.set_many({"a": 1, "b": "two"}, timeout=100)
assert cache.get_many(["a", "b", "c"]) == {"a": 1, "b": "two"}
assert cache.touch("a", 200) and cache.has_key("a") and cache.get_or_set("c", lambda: 3) == 3
cache.delete_many(["a", "b"])
assert cache.delete("c") and not cache.delete("c") and cache.get("a") is None

session = SessionStore()
session["user"] = "ada"
session.save()
again = SessionStore(session.session_key)
assert again["user"] == "ada"
again.cycle_key()
assert not SessionStore().exists(session.session_key) and SessionStore(again.session_key)["user"] == "ada"
again.flush()

from flask import Flask  # noqa: E402
from flask_limiter import Limiter  # noqa: E402

app = Flask(__name__)
limiter = Limiter(lambda: "ada", app=app, storage_uri=url, default_limits=["3 per hour"])


@app.get("/")
def index():
    return "welcome"


with app.test_client() as client:
    assert [client.get("/").status_code for _ in range(5)] == [200, 200, 200, 429, 429]
print("frameworks work")
