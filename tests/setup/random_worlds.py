#!/usr/bin/env python3
"""Plays random simulated clusters on all cores: random_worlds.py TANIST SEEDS [MINUTES].

Each seed must keep every invariant. A seed that fails is printed as a scenario. Ends with a summary of all worlds.
The run also fails if all worlds together have too many false alarms, or too many failovers that cost replicas.
"""

import collections
import json
import os
import subprocess
import sys
import tempfile
import time

# A finding about a broker that has had no fault.
FALSE_ALARMS_MAX = 0

# Check S10 lets a lost replica pass only after certain races (simulations/src/checks/fast_failover.rs). Two of five worlds try
# to cause one.
WORLDS_PER_LOSS_MIN = 100

tanist, seeds, minutes = sys.argv[1], int(sys.argv[2]), (sys.argv[3:] or ["10"])[0]
cores = len(os.sched_getaffinity(0))
begun = time.time()
share = -(-seeds // cores)
with tempfile.TemporaryDirectory() as folder:
    workers = []
    for first in range(1, seeds + 1, share):
        count = min(share, seeds + 1 - first)
        command = [tanist, "simulate", "--random", "--seed", str(first), "--seeds", str(count), "--minutes", minutes]
        command += ["-o", "json", "--save", f"{folder}/{first}.scn"]
        workers.append(subprocess.Popen(command, stdout=open(f"{folder}/{first}.ndjson", "w", encoding="utf-8")))
    failed = any([worker.wait() for worker in workers])
    runs = []
    for name in sorted(os.listdir(folder)):
        with open(f"{folder}/{name}", encoding="utf-8") as file:
            if name.endswith(".ndjson"):
                runs += map(json.loads, file)
            else:
                print(file.read())

total = lambda key: sum((collections.Counter(run[key]) for run in runs), collections.Counter())
print(f"{len(runs)} random worlds, {sum(run['simulated_s'] for run in runs) / 3600:.0f} simulated hours, {time.time() - begun:.0f} s")
for key in ("faults", "records", "found"):
    print(f"{key}: " + ", ".join(f"{name} {count}" for name, count in sorted(total(key).items())))
for run in runs:
    if run["violation"]:
        print(f"seed {run['seed']} breaks an invariant: {run['violation']}")
for what, counts, limit in [
    ("false alarms", {run["seed"]: run["found"]["wrong"] for run in runs}, FALSE_ALARMS_MAX),
    ("failovers that cost replicas", {run["seed"]: run["unavoidable_losses"] for run in runs}, seeds // WORLDS_PER_LOSS_MIN),
]:
    print(f"{what}: {sum(counts.values())}, at most {limit} may occur; seeds: {[seed for seed in counts if counts[seed]]}")
    failed |= limit < sum(counts.values())
sys.exit(failed or len(runs) < seeds)
