"""Runs the conformance scenarios against one client, through its adapter."""

import argparse
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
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


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rondo", type=Path, required=True, help="the program for the scenarios with real nodes")
    parser.add_argument("--only", default="", help="run the scenarios whose 'file: title' contains this text")
    parser.add_argument("adapter", nargs="+", help="the command that starts the adapter, after --")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, interrupt)
    passed = failed = 0
    with ExitStack() as stack:
        adapter, cluster = Adapter(arguments.adapter), RealCluster(arguments.rondo.resolve())
        stack.callback(cluster.close)
        stack.callback(adapter.close)
        for file in sorted(SCENARIOS.glob("*.txt")):
            for title, steps in scenarios_of(file):
                name, began = f"{file.stem}: {title}", time.monotonic()
                if arguments.only not in name:
                    continue
                try:
                    Stage(adapter, cluster).play(steps)
                    passed += 1
                    print(f"ok     {name} ({time.monotonic() - began:.1f} s)", flush=True)
                except Unsupported as feature:
                    print(f"unused {name}: the adapter does not name the feature {feature}", flush=True)
                except Failure as failure:
                    failed += 1
                    print(f"FAILED {name}\n       {file.name}:{failure}", flush=True)
        status = adapter.close()
    print(f"{passed} passed, {failed} failed; the adapter ended with status {status}")
    return 0 if passed and not failed and status == 0 else 1


sys.exit(main())
