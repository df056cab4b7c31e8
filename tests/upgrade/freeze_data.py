#!/usr/bin/env python3
"""Usage: freeze_data.py PROGRAM

Saves three data folders, a backup, an export and the settings of a new record format in tests/fixtures/frozen.
"""

import shutil
import sys
from pathlib import Path

from real_trio import NODES, run, running_trio, wait_for

if len(sys.argv) != 2:
    sys.exit(__doc__)

with running_trio(sys.argv[1]) as trio:
    version = trio.members()["nodes"][0]["version"]["record_version"]
    archive = Path(f"tests/fixtures/frozen/format-{version}.tar.gz")
    if archive.exists():
        sys.exit(f"{archive} exists, and must never change.")

    trio.fail_over("b1")
    trio.heal()
    trio.ask("change", "config", "orders", "retention.ms=30d")

    # After a restore, the Raft log begins with a snapshot, and only sled has the first records.
    trio.ask("node", "backup", trio.folder / "first-backup")
    trio.stop(*NODES)
    for node in NODES:
        shutil.rmtree(trio.folder / f"node-{node}")
    trio.ask("node", "restore", trio.folder / "first-backup", "--old-nodes-stopped")
    trio.ask("node", "init", node=2)
    trio.ask("node", "init", node=3)
    trio.start(*NODES)
    wait_for("the end of the pause", lambda: trio.ask("resume"))
    # A restore revokes the roles, so this one comes after it.
    trio.ask("people", "role", "ada", "approver")

    # This incident stays open, so that the state is not empty.
    trio.fail_over("b2")
    trio.ask("pause", "--reason", "before the upgrade")
    (trio.folder / "export.ndjson").write_text(trio.ask("audit", "export"))
    trio.ask("node", "backup", trio.folder / "backup")
    trio.stop(*NODES)

    (trio.folder / "all-settings.toml").write_text(run(trio.programs[1], "config", "print"))
    archive.parent.mkdir(exist_ok=True)
    run("tar", "-czf", archive, "-C", trio.folder, "all-settings.toml", "backup", "export.ndjson", *(f"node-{node}" for node in NODES))
    print(f"Wrote {archive}.")
