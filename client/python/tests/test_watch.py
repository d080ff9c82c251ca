"""Watches and feeds, and the examples of docs/watch.md."""

import asyncio
import itertools
import queue
import re
import threading
from pathlib import Path

import pytest
from conftest import eventually

import rondo


def copy_until(feed, copy, is_complete):
    """Applies events until a cursor comes at which the copy is complete, and returns that cursor."""
    for event in feed:
        if isinstance(event, rondo.KeyState):
            copy[event.key] = event.value
        elif not isinstance(event, rondo.Reset) and is_complete():
            return event.cursor


def test_a_watch_yields_the_current_state_and_later_ones(client, key):
    states = client.watch(key)
    assert next(states).value is None
    client.put(key, "one", ttl=3)
    state = next(states)
    assert (state.key, state.value) == (key.encode(), b"one") and state.entry.expires_at
    assert next(states).value is None


def test_a_feed_lists_and_resumes_with_what_it_has_missed(client):
    client.put_many({"feed:a": "1", "feed:b": "1", "other": "1"})
    copy, feed = {}, client.feed("feed:")
    assert next(feed) == rondo.Reset()
    cursor = copy_until(feed, copy, lambda: True)
    assert copy == {b"feed:a": b"1", b"feed:b": b"1"}
    client.delete("feed:a")
    client.put("feed:c", "2")
    copy_until(client.feed("feed:", cursor=cursor), copy, lambda: not copy[b"feed:a"] and b"feed:c" in copy)
    for wrong, words in [({"cursor": cursor}, "another keyspace, prefix"), ({"cursor": "00"}, "damaged")]:
        with pytest.raises(rondo.InvalidArgumentError, match=words):
            next(client.feed("another:", **wrong))
    with pytest.raises(rondo.InvalidArgumentError, match="counted from 0"):
        client.feed(part=(2, 2))


def test_a_long_listing_resumes_if_asked(own_node):
    def listing(**arguments):
        return itertools.takewhile(lambda event: not isinstance(event, rondo.Loaded), client.feed(**arguments))

    with rondo.Client(*own_node.addresses, timeout=60) as client:
        client.put_many({f"{number:04000}": "v" for number in range(400)})
        assert not any(isinstance(event, rondo.Listing) for event in listing())
        first = []
        for event in listing(resume_listing=True):
            first.append(event)
            if isinstance(event, rondo.Listing):
                break
        rest = list(listing(cursor=first[-1].cursor))
        assert rondo.Reset() not in rest
        assert len({event.key for event in first + rest if isinstance(event, rondo.KeyState)}) == 400


def test_asyncio_has_watches_and_feeds(cluster, key):
    async def main():
        async with rondo.AsyncClient(*cluster.addresses, timeout=60) as client:
            states, feed = client.watch(key), client.feed(key, from_now=True)
            assert (await anext(states)).value is None and isinstance(await anext(feed), rondo.Progress)
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(states), 0.05)
            await client.put(key, "one")
            assert (await anext(states)).value == b"one"
            async for event in feed:
                if isinstance(event, rondo.KeyState):
                    return event.value

    assert asyncio.run(main()) == b"one"


def test_a_watched_key_shows_a_change_long_before_its_staleness_ends(cluster, client, key):
    with rondo.Client(*cluster.addresses) as other:
        cached = other.using(max_staleness=3600, watched=True)
        for value in (b"one", b"two"):
            client.put(key, value)
            eventually(lambda value=value: cached.get(key) == value)


def test_the_examples_of_the_manual_work(client):
    examples = {}
    page = (Path(__file__).parents[3] / "docs" / "watch.md").read_text()
    exec("\n".join(re.findall(r"```python\n(.*?)```", page, re.DOTALL)), examples)

    def until_stopped(name, *arguments):
        with pytest.raises(InterruptedError):
            examples[name](*arguments)

    def apply(value):
        applied.put(value)
        if value:
            raise InterruptedError

    class Cache(dict):
        def pop(self, key, default):
            if super().pop(key, default):
                raise InterruptedError

    applied, cache, ready = queue.Queue(), Cache(), threading.Event()
    runs = [("follow_config", client, apply), ("invalidate", client, cache, ready.set)]
    threads = [threading.Thread(target=until_stopped, args=run, daemon=True) for run in runs]
    for thread in threads:
        thread.start()
    assert applied.get(timeout=60) is None and ready.wait(60)
    cache[b"user:7"] = "a page"
    client.put_many({"config": "new", "user:7": "ada"})
    for thread in threads:
        thread.join(60)
    assert applied.get_nowait() == b"new" and not cache

    fences = []
    for _ in range(2):
        examples["lead"](client, lambda fence: fences.append(fence))
    assert len(fences) == 2 and fences[0] < fences[1]
