"""The queue of completed native calls, and the socket that announces them."""

import socket

from . import _native

# Windows has no pairs of Unix sockets.
OVER_TCP = not hasattr(socket, "AF_UNIX")


def new_queue() -> _native.Completions:
    return _native.Completions(OVER_TCP)


def socket_of(completions: _native.Completions, timeout: float | None) -> socket.socket:
    """Returns a socket that receives a byte when calls have completed, and ends with the queue.

    It shares its mode with that of the queue, which must not block. A timeout keeps it so, and so do the sockets of
    gevent and eventlet.
    """
    family = socket.AF_INET if OVER_TCP else socket.AF_UNIX
    wake_up = socket.socket(family, socket.SOCK_STREAM, 0, socket.dup(completions.fileno()))
    wake_up.settimeout(timeout)
    return wake_up
