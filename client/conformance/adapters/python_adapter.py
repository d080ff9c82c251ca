"""The adapter of the Python client for the conformance suite."""

import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from typing import Any, NoReturn
from urllib.parse import quote, unquote_to_bytes

import rondo

Fields = Iterator[tuple[str, object]]

clients: list[rondo.Client] = []
locks: dict[str, rondo.Lock] = {}
followers: dict[str, Iterator[rondo.FeedEvent]] = {}
printing = threading.Lock()


class CallbackError(Exception):
    pass


class Command:
    def __init__(self, words: list[str]) -> None:
        self.fields: dict[str, list[bytes]] = {}
        for word in words:
            name, _, value = word.partition("=")
            self.fields.setdefault(name, []).append(unquote_to_bytes(value))

    def field(self, name: str) -> bytes | None:
        return self.fields[name][0] if name in self.fields else None

    def text(self, name: str) -> str:
        return (self.field(name) or b"").decode()

    def seconds(self, name: str) -> float | None:
        return int(self.text(name)) / 1000 if name in self.fields else None

    def connect(self) -> Fields:
        while clients and "keep" not in self.fields:
            clients.pop().close()
        addresses = [address.decode() for address in self.fields.get("address", [])]
        client = rondo.Client(
            *addresses,
            sites=[site.decode() for site in self.fields["site"]] if "site" in self.fields else None,
            user=self.text("user"),
            password=self.text("password"),
            password_file=self.text("password_file"),
            ca_file=self.text("ca"),
            rack=self.text("rack"),
            max_connections=int(self.text("max_connections") or 0),
        )
        client.ping()
        clients.append(client)
        yield "feature", "keep_expiry"
        yield "feature", "max_connections"

    def run(self, name: str) -> Fields:
        level: Any = self.text("level") or None
        client = clients[-1].using(
            self.text("keyspace") or None,
            r=level,
            w=level,
            strict="strict" in self.fields or None,
            timeout=self.seconds("timeout"),
            repeatable="repeatable" in self.fields,
        )
        key, value, context = self.field("key") or b"", self.field("value"), self.field("context")
        expiry: Any = {"ttl": self.seconds("ttl"), "keep_expiry": "keep_expiry" in self.fields}
        match name:
            case "get":
                yield from fields_of(client.read(key))
            case "put":
                yield "context", client.put(key, value or b"", ttl=self.seconds("ttl"), context=context).context or b""
            case "delete":
                client.delete(key, context=context)
            case "cas":
                change = client.compare_and_set(key, self.field("expected"), value, **expiry)
                yield "applied", int(change.applied)
                if not change and change.value is not None:
                    yield "value", change.value
            case "add":
                yield "sum", client.add(key, int(self.text("amount")))
            case "append" if "fail" in self.fields:
                client.update(key, fail)
            case "append":
                item = self.fields["item"]
                client.update(key, lambda values: b" ".join(sorted(set(b" ".join(values + item).split()))), **expiry)
            case "batch":
                yield from self.batch(client)
            case "keys":
                yield from (("key", listed) for listed in sorted(client.keys(self.text("prefix"))))
            case "lock":
                lock = client.lock(key, lease=self.seconds("lease") or 0, wait=self.seconds("wait"))
                locks[self.text("as")] = lock.__enter__()
                yield "fence", lock.fence
            case "unlock" if "cancelled" in self.fields:
                with suppress(KeyboardInterrupt), ExitStack() as stack:
                    stack.push(locks.pop(self.text("as")))
                    raise KeyboardInterrupt
            case "unlock":
                locks.pop(self.text("as")).release()
            case "lost":
                while locks[self.text("as")].held:
                    time.sleep(0.01)
            case "watch":
                followers[self.text("as")] = client.watch(*self.fields["key"])
            case "feed":
                part = (int(self.text("part") or 0), int(self.text("parts") or 1))
                followers[self.text("as")] = client.feed(
                    self.text("prefix"), cursor=self.text("cursor") or None, from_now="now" in self.fields, part=part
                )
            case "next":
                event = next(followers[self.text("as")])
                if isinstance(event, rondo.KeyState):
                    yield from [("event", "key"), ("key", event.key), *fields_of(event.entry)]
                else:
                    yield from [("event", type(event).__name__.lower()), ("cursor", getattr(event, "cursor", ""))]
            case _:
                raise ValueError(name)

    def batch(self, client: rondo.Client) -> Fields:
        keys = self.fields["key"]
        operations: list[rondo.Get | rondo.Put | rondo.Delete]
        if self.text("op") == "put":
            operations = [rondo.Put(key, value) for key, value in zip(keys, self.fields["value"], strict=True)]
        else:
            operations = [rondo.Get(key) if self.text("op") == "get" else rondo.Delete(key) for key in keys]
        for result in client.batch(operations):
            if isinstance(result, rondo.RondoError):
                yield "result", ("?" if isinstance(result, rondo.OutcomeUnknownError) else "!") + result.kind
            elif isinstance(result, rondo.Entry):
                yield "result", result.values[0] if result else "absent"
            else:
                yield "result", "stored"


def fail(_values: list[bytes]) -> NoReturn:
    raise CallbackError


def fields_of(entry: rondo.Entry) -> Fields:
    yield from (("value", value) for value in entry.values)
    yield "context", entry.context
    if entry.expires_at:
        yield "expires", round(entry.expires_at.timestamp() * 1000)


def serve(number: str, name: str, *words: str) -> None:
    command = Command(list(words))
    try:
        status, fields = "ok", list(command.connect() if name == "connect" else command.run(name))
    except CallbackError:
        status, fields = "error", [("kind", "callback"), ("changed", "nothing")]
    except rondo.RondoError as error:
        kinds: dict[type, str] = {rondo.LockTimeoutError: "lock_held", rondo.LockLostError: "lock_lost"}
        changed = "perhaps" if isinstance(error, rondo.OutcomeUnknownError) else "nothing"
        status, fields = (
            "error",
            [("kind", kinds.get(type(error), error.kind)), ("changed", changed), ("message", error)],
        )
        if isinstance(error, rondo.StandbyError):
            fields.append(("standby", 1))
        if error.retry_after:
            fields.append(("retry_after", round(error.retry_after * 1000)))
    escaped = [f"{field}={quote(value if isinstance(value, bytes) else str(value))}" for field, value in fields]
    with printing:
        print(number, status, *escaped, flush=True)


for line in sys.stdin:
    threading.Thread(target=serve, args=line.split(), daemon=True).start()
# Commands may still be waiting in the native module.
os._exit(0)
