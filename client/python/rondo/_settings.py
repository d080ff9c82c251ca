"""The settings that the blocking and the asyncio client share."""

import copy
import os
from collections.abc import Iterable
from pathlib import Path
from typing import TypedDict, TypeVar

from . import _native
from ._errors import error_of
from ._operations import Level, Seconds, seconds

_DEFAULT_PORT = 7600

C = TypeVar("C", bound="Settings")


class _Options(TypedDict):
    keyspace: str
    r: Level | None
    w: Level | None
    strict: bool | None
    timeout: Seconds
    max_staleness: Seconds
    watched: bool
    repeatable: bool


class Settings:
    def __init__(
        self,
        *addresses: str,
        sites: Iterable[str | Iterable[str]] | None = None,
        keyspace: str = "default",
        r: Level | None = None,
        w: Level | None = None,
        strict: bool | None = None,
        timeout: Seconds = 5,
        user: str | None = None,
        password: str | None = None,
        password_file: str | os.PathLike[str] | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        rack: str | None = None,
        max_connections: int | None = None,
    ) -> None:
        """Creates a client, which connects at its first request.

        Args:
            addresses: `HOST[:PORT]` of any nodes. Default: `RONDO_SITES`, `RONDO_ADDR`, or `127.0.0.1:7600`.
            sites: Replaces `addresses` by those of a primary and of each of its standbys, such as
                `[["a1", "a2"], ["b1", "b2"]]` or `"a1,a2;b1,b2"`. The client follows a switch or a promotion.
            keyspace: The keyspace of all requests; `using` selects another.
            r: Replicas that must answer a read. Default: the keyspace's.
            w: Replicas that must store a write. Default: the keyspace's.
            strict: False lets other nodes count in place of unreachable replicas. Default: the keyspace's.
            timeout: For each call, including connecting and retries; at most 60 s.
            user: Default: `RONDO_USER`.
            password: Default: `RONDO_PASSWORD`.
            password_file: Replaces `password`. It is read for each new connection, so the password can change.
            ca_file: Enables TLS, with the file that `rondo cluster ca` prints. It is also read for each new connection.
                Default: `RONDO_CACERT`.
            rack: The `rack` of the nodes in this program's zone. A get asks a replica there first, unless that is late.
            max_connections: The bound of the connections for requests; beyond it the nodes forward. Each node gets
                at least one, and watches and feeds one for each shard that they follow. Default, also for 0: at most
                1,024, and a quarter of the limit of open files for all clients of the process together.
        """
        if max_connections is not None and max_connections < 0:
            raise error_of("bad_input", f"max_connections must be 0 or more, not {max_connections}")
        ca_file = ca_file or _variable("RONDO_CACERT")
        ca = (Path(ca_file).expanduser().read_bytes(), os.path.expanduser(ca_file)) if ca_file else None
        login = None if password_file else _login(user, password)
        file_login = _file_login(user, password, password_file) if password_file else None
        self._connections = _native.Connections(
            _sites(addresses, sites), login, file_login, ca, rack or "", max_connections or 0
        )
        self._set(
            _Options(
                keyspace=keyspace,
                r=r,
                w=w,
                strict=strict,
                timeout=timeout,
                max_staleness=0,
                watched=False,
                repeatable=False,
            )
        )

    def using(
        self: C,
        keyspace: str | None = None,
        *,
        r: Level | None = None,
        w: Level | None = None,
        strict: bool | None = None,
        timeout: Seconds | None = None,
        max_staleness: Seconds | None = None,
        watched: bool | None = None,
        repeatable: bool | None = None,
    ) -> C:
        """Returns a client with other options and the same connections. Omitted options stay as they are.

        Args:
            max_staleness: Lets gets return a cached result that was requested at most this long ago.
            watched: Has a watch keep those results fresh, so that only a change of the key costs a request.
                A background thread then does the client's I/O, which makes its other calls somewhat slower.
            repeatable: Retries a write whose outcome is unknown. Only for keys where a second write does no harm.
        """
        old, other = self._options, copy.copy(self)
        other._set(
            _Options(
                keyspace=old["keyspace"] if keyspace is None else keyspace,
                r=old["r"] if r is None else r,
                w=old["w"] if w is None else w,
                strict=old["strict"] if strict is None else strict,
                timeout=old["timeout"] if timeout is None else timeout,
                max_staleness=old["max_staleness"] if max_staleness is None else max_staleness,
                watched=old["watched"] if watched is None else watched,
                repeatable=old["repeatable"] if repeatable is None else repeatable,
            )
        )
        return other

    def close(self) -> None:
        """Closes the connections, also of the clients that `using` has returned. A later request opens them again."""
        self._connections.close()

    def __repr__(self) -> str:
        return f"<rondo.{type(self).__name__} keyspace={self._options['keyspace']!r}>"

    def _set(self, options: _Options) -> None:
        r, w = (None if level is None else str(level) for level in (options["r"], options["w"]))
        rest = (
            seconds(options["timeout"]),
            seconds(options["max_staleness"]),
            options["watched"],
            options["repeatable"],
        )
        self._options = options
        self._calls = _native.Keyspace(self._connections, options["keyspace"], (r, w, options["strict"]), rest)


def _variable(name: str) -> str | None:
    return os.environ.get(name, "").strip() or None


def _sites(addresses: tuple[str, ...], sites: Iterable[str | Iterable[str]] | None) -> list[list[str]]:
    if sites is not None and addresses:
        raise error_of("bad_input", "give either addresses or sites")
    if sites is None and not any(addresses):
        sites = _variable("RONDO_SITES")
    if sites is None:
        return [_complete(addresses, _variable("RONDO_ADDR") or "127.0.0.1")]
    listed = sites.split(";") if isinstance(sites, str) else sites
    return [_complete((site,) if isinstance(site, str) else tuple(site), "") for site in listed]


def _complete(addresses: tuple[str, ...], default: str) -> list[str]:
    if not all(isinstance(address, str) for address in addresses):
        raise TypeError('addresses are separate strings: Client("n1:7600", "n2:7600"), or Client(*addresses)')
    typed = ",".join(addresses) or default
    if any(mark in typed for mark in ("://", "@", "?")):
        raise error_of("bad_input", "an address is HOST or HOST:PORT, not a URL, and has no login")
    names = [name.strip() for name in typed.split(",") if name.strip()]
    return [name if ":" in name.rpartition("]")[2] else f"{name}:{_DEFAULT_PORT}" for name in names]


def _login(user: str | None, password: str | None) -> tuple[str, str] | None:
    user, password = user or _variable("RONDO_USER"), password or _variable("RONDO_PASSWORD")
    if user and password:
        return (user, password)
    if user or password:
        raise error_of("bad_input", "a login needs both a user and a password")
    return None


def _file_login(user: str | None, password: str | None, file: str | os.PathLike[str]) -> tuple[str, str]:
    user, path = user or _variable("RONDO_USER"), os.path.expanduser(file)
    if password or not user:
        raise error_of("bad_input", "password_file needs a user, and excludes password")
    # The path is not shown, because it may be a password in the wrong argument.
    if not os.path.isfile(path):
        raise error_of("bad_input", "password_file does not name a regular file")
    return (user, path)
