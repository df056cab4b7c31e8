#!/usr/bin/env python3
"""Times the commands that read a long audit log, on a node and on a file, and writes the table into BENCHMARKS.md.

The log repeats one crash and failback of a broker with 600 partitions, once an hour. The node is a single one without Kafka.
"""

import argparse
import contextlib
import gzip
import hashlib
import json
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Generator, Iterator
from pathlib import Path

from benchmarks_page import origin_of, replace_section

FAILOVER = Path(__file__).resolve().parents[2] / "benches/audit/failover-600.ndjson.gz"
# The first records of that file start the trio, and the others belong to this incident.
INCIDENT = 4
HOUR_MS = 3_600_000
READY_WITHIN_S = 600

type Json = dict[str, object]
type Cells = dict[str, str]


def canonical(value: object) -> str:
    return json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)


def repeated_records(records: list[Json], failovers: int) -> Iterator[bytes]:
    """Returns the records of a log that ends now."""
    start_ms = int(time.time() * 1000) - (failovers + 1) * HOUR_MS
    first, cycle = records[: INCIDENT - 1], records[INCIDENT - 1 :]
    bodies = [canonical(record["body"]) for record in cycle]

    def encoded(record: Json, after_ms: int, body: str) -> bytes:
        at = int(str(record["at"])) + after_ms
        return canonical(record | {"at": at, "wall_ms": start_ms + at, "body": "BODY"}).replace('"BODY"', body).encode()

    yield from (encoded(record, 0, canonical(record["body"])) for record in first)
    for number in range(failovers):
        incident = INCIDENT + number * len(cycle)
        for record, body in zip(cycle, bodies, strict=True):
            renumbered = re.sub(rf'("incident":|inc-){INCIDENT}\b', rf"\g<1>{incident}", body)
            yield encoded(record | {"incident": record["incident"] and incident}, number * HOUR_MS, renumbered)


def write_export(file: Path, failovers: int) -> Json:
    """Returns the head of the export."""
    header, *lines = gzip.decompress(FAILOVER.read_bytes()).splitlines()
    digest, index = bytes(32), 0
    with file.open("wb") as export:
        export.write(header + b"\n")
        for index, record in enumerate(repeated_records([json.loads(line)["record"] for line in lines], failovers), 1):
            digest = hashlib.sha256(digest + index.to_bytes(8) + record).digest()
            export.write(b'{"hash":"%s","index":%d,"record":%s}\n' % (digest.hex().encode(), index, record))
    return {"hash": digest.hex(), "index": index}


class Node:
    """A single node with a folder of its own."""

    def __init__(self, tanist: str, folder: Path) -> None:
        self.tanist, self.data, self.settings = tanist, folder / "data", folder / "tanist.toml"
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            port = probe.getsockname()[1]
        self.settings.write_text(
            f"node.id = 1\npeers = []\nnode.cluster = 'simulated'\nnode.data_dir = '{self.data}'\n"
            f"kafka.bootstrap.servers = '127.0.0.1:1'\napi.socket = '{folder}/socket'\nhttp.listen = '127.0.0.1:{port}'\n"
        )

    def command(self, *arguments: str | Path) -> list[str | Path]:
        return [self.tanist, *arguments, "--config", self.settings]

    @contextlib.contextmanager
    def running(self) -> Generator[None]:
        """Begins once the node answers from its audit log."""
        with subprocess.Popen(self.command("run"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
            try:
                deadline = time.monotonic() + READY_WITHIN_S
                while subprocess.run(self.command("audit", "show", "1"), capture_output=True, check=False).returncode:
                    if process.poll() is not None or time.monotonic() > deadline:
                        raise SystemExit(f"the node with {self.settings} does not answer")
                    time.sleep(0.1)
                yield
            finally:
                process.terminate()


def write_backup(node: Node, export: Path, head: Json, backup: Path) -> None:
    """Puts the state of a new node before the export. A restore derives the real state from the records."""
    subprocess.run(node.command("node", "init"), stdout=subprocess.DEVNULL, check=True)
    with node.running():
        subprocess.run(node.command("node", "backup", backup), stdout=subprocess.DEVNULL, check=True)
    shutil.rmtree(node.data)

    snapshot = json.loads(backup.read_bytes().splitlines()[1])
    snapshot["state"]["head"] = head
    state = canonical(snapshot).encode()
    with backup.open("wb") as out, export.open("rb") as records:
        out.write(b"tanist-backup-1 %s\n%s\n" % (hashlib.sha256(state).hexdigest().encode(), state))
        shutil.copyfileobj(records, out)


def seconds_of(command: list[str | Path]) -> str:
    began = time.monotonic()
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    return f"{time.monotonic() - began:.2f} s"


def megabytes(*files: Path) -> str:
    return f"{sum(file.stat().st_size for file in files) / 1e6:,.0f} MB"


def measure(tanist: str, failovers: int, folder: Path) -> tuple[Cells, Cells]:
    """Returns the column of a node, and that of a file."""
    node, export, backup = Node(tanist, folder), folder / "export.ndjson", folder / "backup"
    write_backup(node, export, write_export(export, failovers), backup)
    os.sync()
    questions = {
        "`audit list`": ["audit", "list"],
        "`why b1`": ["why", "b1"],
        "`report`, whole log": ["report", "--since", f"{failovers + 2}h"],
        "`audit verify`": ["audit", "verify"],
        "`audit export`": ["audit", "export"],
    }

    on_file = {name: seconds_of([tanist, *words, "--export", export]) for name, words in questions.items()}
    on_file["size"] = megabytes(export)

    restored = seconds_of(node.command("node", "restore", backup, "--old-nodes-stopped"))
    began = time.monotonic()
    with node.running():
        started = f"{time.monotonic() - began:.2f} s"
        on_node = {name: seconds_of(node.command(*words)) for name, words in questions.items()}
        on_node["`node backup`"] = seconds_of(node.command("node", "backup", folder / "again"))

    size = megabytes(*(node.data / "audit").rglob("*"))
    return on_node | {"`node restore`": restored, "start, until the log answers": started, "size": size}, on_file


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tanist", help="the program, as a release build")
    parser.add_argument("--failovers", type=int, nargs="+", default=[500, 5000])
    parser.add_argument("--publish", action="store_true", help="write the table into BENCHMARKS.md")
    options = parser.parse_args()
    origin = origin_of(options.tanist) if options.publish else None

    columns: dict[str, Cells] = {}
    for failovers in options.failovers:
        with tempfile.TemporaryDirectory() as folder:
            on_node, on_file = measure(options.tanist, failovers, Path(folder))
        columns |= {f"{failovers:,} failovers, node": on_node, f"{failovers:,} failovers, file": on_file}

    rows = [["", *columns], ["---", *["---:"] * len(columns)]]
    rows += [[name, *(cells.get(name, "") for cells in columns.values())] for name in next(iter(columns.values()))]
    table = "".join(f"| {' | '.join(row)} |\n" for row in rows)
    print(table)
    if origin:
        replace_section("audit", table, origin, command="make bench-audit")


if __name__ == "__main__":
    main()
