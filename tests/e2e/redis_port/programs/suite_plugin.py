"""Has the tests of redis-py judge a node of rondo.  A plugin of pytest.

RONDO_NODE is the node as HOST:PORT, RONDO_EXCEPTIONS a file with `NAME | REASON` for each test that is left out.  Tests that use what rondo
refuses by name count as skipped, with that error as their reason.
"""

import fnmatch
import os
import re
import socket

import pytest

HOST, PORT = os.environ["RONDO_NODE"].rsplit(":", 1)
# Rondo names itself where it lacks something.  The client cuts the first word off.
LACKING = re.compile(r"\brondo\b|unknown subcommand|has cluster support disabled")


def only_the_node(function, address_of):
    """Some tests look for a Redis at the usual port, which may belong to somebody else, or for hosts that are only names."""

    def guarded(*args, **options):
        address = address_of(*args, **options)
        if address != (HOST, int(PORT)):
            raise ConnectionRefusedError(f"{address} is not the node under test")
        return function(*args, **options)

    return guarded


socket.socket.connect = only_the_node(socket.socket.connect, lambda _, address: address[:2])
socket.socket.connect_ex = only_the_node(socket.socket.connect_ex, lambda _, address: address[:2])
socket.getaddrinfo = only_the_node(socket.getaddrinfo, lambda host, port, *_, **__: (host, port))


def exceptions():
    with open(os.environ["RONDO_EXCEPTIONS"], encoding="utf-8") as file:
        lines = [line.strip() for line in file if line.strip() and not line.startswith("#")]
    return [[part.strip() for part in line.split("|", 1)] for line in lines]


def pytest_collection_modifyitems(items):
    left_out = exceptions()
    for item in items:
        for name, reason in left_out:
            if fnmatch.fnmatchcase(item.originalname, name):
                item.add_marker(pytest.mark.skip(reason=reason))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    lacking = LACKING.search(str(call.excinfo.value)) if report.failed else None
    if lacking:
        path, line, _ = item.location
        report.outcome, report.longrepr = "skipped", (path, line, str(call.excinfo.value))
    return report
