"""A cluster of real nodes, which is started when a scenario first needs it."""

import ctypes
import http.client
import re
import signal
import subprocess
import tempfile
from functools import partial
from pathlib import Path

from adapter import PATIENCE, Failure, eventually, require
from scripted import HOST

SETTINGS = """vnode-bits = 5
cache-mib = 16
filter-mib = 16
[[keyspace]]
name = "carts"
policy = "siblings"
[[keyspace]]
name = "registers"
policy = "register"
[[keyspace]]
name = "warmup"
"""
FOUNDERS = 3
SHARDS = 2
WARMUP_KEYS = "abcdef"
PR_SET_PDEATHSIG = 1
_prctl = ctypes.CDLL(None).prctl


class RealCluster:
    def __init__(self, program: Path, job: int) -> None:
        self._program, self._job = program, job
        self._first_port = 7600 + 100 * job
        self._directory = tempfile.TemporaryDirectory(prefix="rondo-conformance-")
        self.path = Path(self._directory.name)
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._is_warm = False

    def new_site(self, site: int) -> "RealCluster":
        """A further cluster with ports of its own, which the caller must start and close."""
        return RealCluster(self._program, self._job + 100 * (site + 1))

    def address(self, node: int, offset: int = 0) -> str:
        return f"{HOST}:{self._first_port + 10 * node + offset}"

    def ensure_healthy(self) -> None:
        """Founds the cluster, or undoes what an earlier scenario has done to its founders."""
        is_new = not self._processes
        (self.path / "rondo.toml").write_text(SETTINGS)
        for node in range(FOUNDERS):
            self.start(node)
        if is_new:
            eventually(lambda: self.command(["cluster", "init"]), pause=0.2)
        for node in range(FOUNDERS):
            self.await_health(node)

    def warm_up(self) -> None:
        """Makes each shard's first write since the start of its node, unless that is done.

        That write creates a log segment, which can take a second on a busy machine. The shard refuses writes meanwhile,
        so a scenario's put that needs all replicas would end as unknown.
        """
        if self._is_warm:
            return
        for key in WARMUP_KEYS:
            eventually(partial(self.command, ["put", key, "1", "--keyspace=warmup", "--w=all"]), pause=0.2)
        for node in range(FOUNDERS):
            eventually(partial(self._require_written_shards, node), pause=0.1)
        self._is_warm = True

    def start(self, node: int) -> None:
        """Starts a node, or continues one that hangs."""
        if node in self._processes and self._processes[node].poll() is None:
            return self.signal(node, signal.SIGCONT)
        self._is_warm = False
        arguments = [str(self._program), "serve", "--config=rondo.toml", f"--shards={SHARDS}", "--redis-listen="]
        arguments += [f"--name=n{node}", f"--rack=r{node}", f"--data=n{node}"]
        arguments += ["--join=" + ",".join(self.address(founder, 1) for founder in range(FOUNDERS))]
        for offset, flag in enumerate(["listen", "peer-listen", "admin-listen", "http-listen"]):
            arguments.append(f"--{flag}={self.address(node, offset)}")
        with (self.path / f"n{node}.log").open("ab") as log:
            # The node must not outlive a runner that is killed.
            self._processes[node] = subprocess.Popen(
                arguments,
                cwd=self.path,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                preexec_fn=lambda: _prctl(PR_SET_PDEATHSIG, signal.SIGKILL),
            )

    def signal(self, node: int, number: signal.Signals) -> None:
        self._processes[node].send_signal(number)
        if number == signal.SIGKILL:
            self._processes[node].wait()

    def await_health(self, node: int) -> None:
        def check(path: str, expected: bytes) -> None:
            answer = self._ask_admin(node, path)
            require(answer == expected, f"{path} of n{node}: {answer!r}")

        eventually(lambda: check("/health/ready", b"ready\n"), pause=0.1)
        eventually(lambda: check("/health/in-sync", b"in sync\n"), pause=0.1)

    def await_end(self, node: int) -> None:
        eventually(lambda: require(self._processes[node].poll() is not None, f"n{node} is still running"))

    def command(self, words: list[str]) -> bytes:
        """Runs `rondo` against the first node, and returns its output."""
        environment = {"RONDO_ADDR": self.address(0), "RONDO_ADMIN": str(self.path / "n0/admin.sock")}
        try:
            ended = subprocess.run(
                [str(self._program), *words], cwd=self.path, env=environment, capture_output=True, timeout=PATIENCE
            )
        except subprocess.TimeoutExpired as error:
            raise Failure(str(error)) from None
        require(ended.returncode == 0, f"rondo {' '.join(words)[:200]}: {(ended.stdout + ended.stderr).decode()}")
        return ended.stdout

    def logs(self) -> str:
        """The end of each node's log."""
        ends = [(log, log.read_text(errors="replace")[-1500:]) for log in sorted(self.path.glob("*.log"))]
        return "".join(f"\n{log}:\n{end}" for log, end in ends)

    def close(self) -> None:
        for node in self._processes:
            self.signal(node, signal.SIGKILL)
        self._directory.cleanup()

    def _require_written_shards(self, node: int) -> None:
        pattern = rb'^rondo_wal_syncs_total\{shard="\d+"\} (\d+)$'
        syncs = [int(count) for count in re.findall(pattern, self._ask_admin(node, "/metrics"), re.MULTILINE)]
        require(
            len(syncs) == SHARDS and all(syncs),
            f"the shards of n{node} have synced their logs {syncs} times: WARMUP_KEYS needs a key of each shard",
        )

    def _ask_admin(self, node: int, path: str) -> bytes:
        connection = http.client.HTTPConnection(self.address(node, 2), timeout=PATIENCE)
        try:
            connection.request("GET", path)
            return connection.getresponse().read()
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"{path} of n{node}: {error}") from None
        finally:
            connection.close()
