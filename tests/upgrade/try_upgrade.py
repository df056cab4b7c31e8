#!/usr/bin/env python3
"""Usage: try_upgrade.py OLDER_PROGRAM NEWER_PROGRAM

Upgrades a real trio to a newer record format, with a failover in between and one afterwards.
"""

import sys
from pathlib import Path

from real_trio import NODES, running_trio, wait_for

if len(sys.argv) != 3:
    sys.exit(__doc__)
OLDER, NEWER = (Path(program).resolve() for program in sys.argv[1:])


def replace(trio, node, program):
    trio.stop(node)
    trio.programs[node] = program
    trio.start(node)


def is_led_by_n1(trio):
    """Restarts any other leader, so that the nodes elect again."""
    leader = trio.members()["trio_leader"]
    if leader not in (None, 1):
        replace(trio, leader, OLDER)
    return leader == 1


def show(trio, what):
    assert all(process.poll() is None for process in trio.processes.values()), "a node has stopped"
    outcome = trio.records("outcome")[-1]
    print(f"{what}\n{trio.ask('node', 'list')}{outcome}\n", flush=True)
    return outcome


with running_trio(OLDER) as trio:
    old_format = trio.members()["nodes"][0]["version"]["record_version"]

    replace(trio, 1, NEWER)
    wait_for("n1 to lead", lambda: is_led_by_n1(trio))
    trio.fail_over("b1")
    assert show(trio, "A newer trio leader with two older followers:")["written_by"] == 1
    trio.heal()

    # The way back is still open.
    replace(trio, 1, OLDER)
    replace(trio, 1, NEWER)

    replace(trio, 2, NEWER)
    trio.stop(3)
    trio.fail_over("b2")
    show(trio, "Two newer nodes, while the older one is down:")
    trio.start(3)
    trio.heal()
    assert {record["version"] for record in trio.records()} == {old_format}

    replace(trio, 3, NEWER)
    trio.fail_over("b1")
    assert show(trio, "Three newer nodes:")["version"] > old_format
    for node in NODES:
        print(trio.ask("audit", "verify", node=node))
