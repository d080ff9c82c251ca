"""Runs the conformance scenarios against one client, through its adapter."""

import argparse
import resource
import signal
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from threading import Event
from types import FrameType

from adapter import Adapter, Failure, Unsupported
from real import RealCluster
from stage import SCENARIOS, Stage


def scenarios_of(file: Path) -> Iterator[tuple[str, list[tuple[int, str]]]]:
    """Yields the title and the numbered steps of each scenario, once for each row of its table."""
    blocks: list[tuple[str, list[tuple[int, str]], list[list[str]]]] = []
    for number, line in enumerate(file.read_text().splitlines(), 1):
        if line.startswith("== "):
            blocks.append((line[3:], [], []))
        elif line.startswith("|"):
            blocks[-1][2].append([cell.strip() for cell in line.strip("|").split("|")])
        elif line.strip() and not line.startswith("#"):
            blocks[-1][1].append((number, line))
    for title, steps, table in blocks:
        for row in table[1:] or [[]]:
            values = dict(zip(table[0], row, strict=True)) if row else {}
            yield title.format_map(values), [(number, step.format_map(values)) for number, step in steps]


def interrupt(_signal: int, _frame: FrameType | None) -> None:
    raise KeyboardInterrupt


def play(job: int, files: Iterator[Path], arguments: argparse.Namespace, stop: Event) -> Counter[str]:
    """Plays `files` with an adapter and a cluster of its own. Counts the scenarios that have passed and failed."""
    counts: Counter[str] = Counter()
    with ExitStack() as stack:
        adapter, cluster = Adapter(arguments.adapter), RealCluster(arguments.rondo.resolve(), job)
        stack.callback(cluster.close)
        stack.callback(adapter.close)
        for file in files:
            for title, steps in scenarios_of(file):
                name, began = f"{file.stem}: {title}", time.monotonic()
                if arguments.only not in name or stop.is_set():
                    continue
                try:
                    Stage(adapter, cluster).play(steps)
                    counts["passed"] += 1
                    verdict = f"ok     {name} ({time.monotonic() - began:.1f} s)"
                except Unsupported as feature:
                    verdict = f"unused {name}: the adapter does not name the feature {feature}"
                except Failure as failure:
                    counts["failed"] += 1
                    verdict = f"FAILED {name}\n       {file.name}:{failure}"
                print(f"{verdict}\n", end="", flush=True)
        if status := adapter.close():
            counts["failed"] += 1
            print(f"FAILED the adapter ended with status {status}", flush=True)
    return counts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rondo", type=Path, required=True, help="the program for the scenarios with real nodes")
    parser.add_argument("--only", default="", help="run the scenarios whose 'file: title' contains this text")
    parser.add_argument("--jobs", type=int, default=3, help="the number of files that are played at once")
    parser.add_argument("adapter", nargs="+", help="the command that starts the adapter, after --")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, interrupt)
    # The scripted nodes hold the other end of each connection.
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    # Scenarios mostly wait. The jobs share the iterator, which begins with the long files at the end of the alphabet.
    files, stop = iter(sorted(SCENARIOS.glob("*.txt"), reverse=True)), Event()
    with ThreadPoolExecutor(arguments.jobs) as pool:
        jobs = [pool.submit(play, job, files, arguments, stop) for job in range(arguments.jobs)]
        try:
            counts = sum((job.result() for job in jobs), Counter[str]())
        finally:
            stop.set()
    print(f"{counts['passed']} passed, {counts['failed']} failed")
    return 0 if counts["passed"] and not counts["failed"] else 1


sys.exit(main())
