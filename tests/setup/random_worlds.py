#!/usr/bin/env python3
"""Plays random simulated clusters on all cores: random_worlds.py TANIST SEEDS [MINUTES].

Each seed must keep every invariant. A seed that fails is printed with the command that shortens it.
Ends with a summary of all worlds.
The run also fails if all worlds together have too many false alarms, or too many failovers that cost replicas.
"""

import collections
import concurrent.futures
import json
import os
import shlex
import subprocess
import sys
import time

# A finding about a broker that has had no fault.
FALSE_ALARMS_MAX = 0

# Check S10 lets a lost replica pass only after certain races (simulations/src/checks/fast_failover.rs). Two of five worlds try
# to cause one.
WORLDS_PER_LOSS_MIN = 100

# About one world in ten ends with a recovery. If check S18 never runs in this many worlds, they no longer reach the election.
WORLDS_PER_RECOVERY_MAX = 100

tanist, seeds, minutes = sys.argv[1], int(sys.argv[2]), (sys.argv[3:] or ["10"])[0]
cores = len(os.sched_getaffinity(0))
begun = time.time()


def command(seed):
    return [tanist, "simulate", "--random", "--seed", str(seed), "--minutes", minutes]


def play(seed):
    """Each seed has a process of its own, because the simulator stops at the first one that fails."""
    return subprocess.run([*command(seed), "-o", "json"], stdout=subprocess.PIPE, text=True, check=False)


with concurrent.futures.ThreadPoolExecutor(cores) as pool:
    results = list(pool.map(play, range(1, seeds + 1)))
failed = any(result.returncode for result in results)
runs = [json.loads(line) for result in results for line in result.stdout.splitlines()]

total = lambda key: sum((collections.Counter(run[key]) for run in runs), collections.Counter())
print(f"{len(runs)} random worlds, {sum(run['simulated_s'] for run in runs) / 3600:.0f} simulated hours, {time.time() - begun:.0f} s")
for key in ("faults", "records", "found"):
    print(f"{key}: " + ", ".join(f"{name} {count}" for name, count in sorted(total(key).items())))
for run in runs:
    if run["violation"]:
        print(f"seed {run['seed']} breaks an invariant: {run['violation']}")
        print(f"  to find its shortest scenario: {shlex.join(command(run['seed']))}")
for what, counts, limit in [
    ("false alarms", {run["seed"]: run["found"]["wrong"] for run in runs}, FALSE_ALARMS_MAX),
    ("failovers that cost replicas", {run["seed"]: run["unavoidable_losses"] for run in runs}, seeds // WORLDS_PER_LOSS_MIN),
]:
    print(f"{what}: {sum(counts.values())}, at most {limit} may occur; seeds: {[seed for seed in counts if counts[seed]]}")
    failed |= limit < sum(counts.values())

recovered = [run["seed"] for run in runs if "S18" in run["probes"]]
print(f"recovered partitions: {total('probes')['S18']}; seeds: {recovered}")
failed |= len(recovered) < seeds // WORLDS_PER_RECOVERY_MAX

sys.exit(failed or len(runs) < seeds)
