"""The adapter's process, and the lines that it reads and writes."""

import itertools
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from urllib.parse import unquote_to_bytes

# Seconds. It bounds every wait, and is far longer than any step needs on a busy machine.
PATIENCE = 120.0

Fields = dict[str, list[bytes]]


class Failure(Exception):
    """The client, or a node, has not behaved as the scenario demands."""


class Unsupported(Exception):
    """The scenario needs an optional feature that the adapter does not name."""


class Reply:
    def __init__(self, line: str) -> None:
        self.line = line
        self.status, *words = line.split()
        self.fields = fields_of(words)

    def __getitem__(self, name: str) -> list[bytes]:
        return self.fields.get(name, [])


class Adapter:
    """Commands run concurrently, and their replies are matched by number."""

    def __init__(self, command: list[str]) -> None:
        self._command = command
        self._launch()

    def restart(self) -> None:
        status = self.close()
        self._reader.join()
        self._launch()
        require(status == 0, f"the adapter ended with status {status}")

    def _launch(self) -> None:
        self._process = subprocess.Popen(self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.pid = self._process.pid
        self._numbers = itertools.count(1)
        self._open: dict[str, Future[Reply]] = {}
        self._lock = threading.Lock()
        self._has_ended = False
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def start(self, command: str) -> Future[Reply]:
        future: Future[Reply] = Future()
        assert self._process.stdin
        with self._lock:
            number = str(next(self._numbers))
            self._open[number] = future
            try:
                if self._has_ended:
                    raise BrokenPipeError
                print(number, command, file=self._process.stdin, flush=True)
            except (OSError, ValueError):
                raise Failure("the adapter has ended") from None
        return future

    def call(self, command: str) -> Reply:
        return result_of(self.start(command))

    def is_running(self) -> bool:
        return self._process.poll() is None

    def close(self) -> int:
        """Ends the input, and returns the adapter's exit status."""
        assert self._process.stdin
        try:
            self._process.stdin.close()
            return self._process.wait(PATIENCE)
        except (OSError, subprocess.TimeoutExpired):
            self._process.kill()
            return self._process.wait()

    def _read(self) -> None:
        assert self._process.stdout
        for line in self._process.stdout:
            number, _, reply = line.strip().partition(" ")
            if future := self._open.pop(number, None):
                future.set_result(Reply(reply))
        with self._lock:
            self._has_ended = True
            for future in self._open.values():
                future.set_exception(Failure("the adapter has ended"))


def fields_of(words: list[str]) -> Fields:
    fields: Fields = {}
    for word in words:
        name, _, value = word.partition("=")
        fields.setdefault(name, []).append(unquote_to_bytes(value))
    return fields


def result_of(future: Future[Reply]) -> Reply:
    try:
        return future.result(PATIENCE)
    except TimeoutError:
        raise Failure(f"no reply from the adapter within {PATIENCE} s") from None


def eventually(check: Callable[[], object], pause: float = 0.02) -> None:
    """Repeats a check until it raises no `Failure`."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            check()
            return
        except Failure:
            if deadline < time.monotonic():
                raise
        time.sleep(pause)


def require(condition: object, message: str) -> None:
    if not condition:
        raise Failure(message)
