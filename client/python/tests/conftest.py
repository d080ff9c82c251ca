"""Real clusters for the tests. The environment variable RONDO names the program."""

import os
import random
import re
import signal
import socket
import subprocess
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

import rondo

PROGRAM = os.environ.get("RONDO", "rondo")


def eventually(condition):
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.01)


def free_base_port():
    """Below the ports of outgoing connections, and above those of the other tests."""
    while True:
        base = random.randrange(30000, 32700, 30)
        try:
            with ExitStack() as stack:
                for port in range(base, base + 30):
                    stack.enter_context(socket.create_server(("127.0.0.1", port)))
            return base
        except OSError:
            continue


class Cluster:
    def __init__(self, directory, base, nodes):
        self.directory = directory
        self.addresses = [f"127.0.0.1:{base + 10 * node}" for node in range(nodes)]

    def run(self, *arguments, check=True, **variables):
        environment = {**os.environ, "RONDO_ADDR": ",".join(self.addresses), **variables}
        command = [PROGRAM, *arguments]
        done = subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, text=True)
        assert not check or done.returncode == 0, done
        return done

    def pid(self, node):
        printed = (self.directory / "printed").read_text()
        return int(re.search(rf"^n{node} +(\d+) ", printed, re.MULTILINE)[1])

    def signal(self, node, number):
        os.kill(self.pid(node), number)

    def is_stopped(self, node):
        try:
            states = [status.read_text() for status in Path(f"/proc/{self.pid(node)}/task").glob("*/status")]
        except (FileNotFoundError, ProcessLookupError):
            return False
        return all("State:\tT" in state for state in states)

    @contextmanager
    def added_node(self):
        with subprocess.Popen([PROGRAM, "dev", "add"], cwd=self.directory, stdout=subprocess.DEVNULL) as added:
            try:
                yield
            finally:
                added.send_signal(signal.SIGINT)

    @contextmanager
    def frozen(self, *nodes):
        for node in nodes:
            self.signal(node, signal.SIGSTOP)
        try:
            # A thread goes on answering until the kernel has delivered the signal to it.
            eventually(lambda: all(map(self.is_stopped, nodes)))
            yield
        finally:
            for node in nodes:
                self.signal(node, signal.SIGCONT)


@contextmanager
def started(directory, nodes, base=None):
    base = base or free_base_port()
    command = [PROGRAM, "dev", f"--nodes={nodes}", f"--base-port={base}"]
    with open(directory / "printed", "w") as out, subprocess.Popen(command, cwd=directory, stdout=out) as dev:
        try:
            cluster = Cluster(directory, base, nodes)
            eventually(lambda: dev.poll() is not None or f":{base}" in (directory / "printed").read_text())
            eventually(lambda: cluster.run("status", check=False).returncode == 0)
            yield cluster
        finally:
            dev.send_signal(signal.SIGINT)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with started(tmp_path_factory.mktemp("shared"), 3) as cluster:
        yield cluster


@pytest.fixture
def own_node(tmp_path):
    with started(tmp_path, 1) as cluster:
        yield cluster


@pytest.fixture
def own_cluster(tmp_path):
    with started(tmp_path, 3) as cluster:
        yield cluster


@pytest.fixture
def key(request):
    return request.node.name


@pytest.fixture
def client(cluster):
    with rondo.Client(*cluster.addresses, timeout=60) as client:
        yield client
