#!/usr/bin/env python3
"""Compares random worlds with Kafka alone, and writes the ratio into BENCHMARKS.md: random_ratio.py TANIST WORLDS MINUTES.

The seeds are fresh in each run, so that no fix can have been fitted to them.
"""

import concurrent.futures
import os
import random
import subprocess
import sys

from benchmarks_page import origin_of, replace_section
from fault_matrix import refused_s, simulate

RESAMPLES = 10_000
tanist, worlds, minutes = sys.argv[1], int(sys.argv[2]), sys.argv[3]


def equal_schedule(seed):
    """Returns a world without what only Tanist's run would get: people's changes, recoveries, and waits for a plan."""
    command = [tanist, "simulate", "--random", "--seed", str(seed), "--minutes", minutes, "--timeline"]
    blocks = subprocess.run(command, capture_output=True, text=True, check=False).stdout.split("\n\n")
    commands = []
    for block in blocks:
        line = block.split("\n----")[0]
        if not line.startswith(("change ", "until plan")):
            commands.append(line)
        if line.startswith("must converge"):
            break
    return "\n\n".join(commands) + "\n"


def play(seed):
    summary = simulate(tanist, equal_schedule(seed)).get("summary")
    if not summary:
        sys.exit(f"seed {seed} gives no comparison: play it with `simulate --random --minutes {minutes} --seed {seed}`")
    return refused_s(summary["with_tanist"]), refused_s(summary["kafka_alone"])


def ratio(runs):
    return sum(own for own, _ in runs) / sum(alone for _, alone in runs)


origin = origin_of(tanist)
first = random.randrange(10**6, 10**9)
with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
    runs = list(pool.map(play, range(first, first + worlds)))

resampled = sorted(ratio(random.choices(runs, k=worlds)) for _ in range(RESAMPLES))
low, high = resampled[RESAMPLES // 40], resampled[-RESAMPLES // 40]
text = (f"With Tanist, partitions refused writes for **{ratio(runs):.2f} times** as long as with Kafka alone (95 % bootstrap interval: {low:.2f} to {high:.2f}).\n"
        f"That is the sum of {worlds} worlds with {minutes} min of faults each, from seed {first} on.\n")
print(text)
replace_section("worlds", text, origin)
