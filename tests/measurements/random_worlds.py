#!/usr/bin/env python3
"""Plays random simulated clusters on all cores, by default with fresh seeds.

Each world must keep every invariant. A seed that breaks one is printed with the command that shortens it.
False alarms, needless elections, misreported outages, refused time and lost acks=1 records are rates. With --against, an older
program plays the same seeds, and no rate may rise beyond its noise.
"""

import argparse
import collections
import concurrent.futures
import json
import math
import os
import random
import shlex
import subprocess
import sys
import time


def fails(check):
    return lambda run: int(run["rated_checks"][check] is not None)


# What each rate counts in one world.
RATES = {
    "false alarms": lambda run: run["found"]["wrong"],
    "needless elections": lambda run: run["needless_elections"],
    "worlds with a misreported outage (S17)": fails("S17"),
    "worlds with a slow election of the trio (L1)": fails("L1"),
    "worlds with a plan that stays open too long (L4)": fails("L4"),
    "worlds with a partition that moves too often (L6)": fails("L6"),
    "worlds with a late page (L10)": fails("L10"),
    "seconds in which a partition refused writes": lambda run: run["refused_partition_s"],
    "lost acks=1 records": lambda run: run["lost_acks_one_records"],
}

PRINTED_SEEDS_MAX = 20

# Fewer worlds would hide a rate that has doubled.
COMPARED_WORLDS_MIN = 300

# Check S10 lets a lost replica pass only after certain races (simulations/src/checks/fast_failover.rs). Two of five worlds try
# to cause one.
WORLDS_PER_LOSS_MIN = 100

# About one world in ten ends with a recovery. If check S18 never runs in this many worlds, they no longer reach the election.
WORLDS_PER_RECOVERY_MAX = 100


def command(tanist, seed, minutes):
    return [tanist, "simulate", "--random", "--seed", str(seed), "--minutes", str(minutes)]


def play(tanist, seeds, minutes):
    """Returns the run of each seed. Each has a process of its own, because the simulator stops at the first one that fails."""
    def run_of(seed):
        ran = subprocess.run([*command(tanist, seed, minutes), "-o", "json"], stdout=subprocess.PIPE, text=True, check=False)
        if not ran.stdout:
            sys.exit(f"seed {seed} has no result: {shlex.join(command(tanist, seed, minutes))}")
        return json.loads(ran.stdout)

    with concurrent.futures.ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        return list(pool.map(run_of, seeds))


def noise(differences):
    """Returns two standard deviations of the sum, if each difference were as likely to have the other sign."""
    return 2 * math.sqrt(sum(difference**2 for difference in differences))


def report_rates(runs, older_runs):
    """Prints each rate. Returns whether one has risen beyond its noise."""
    has_risen = False
    for what, count in RATES.items():
        line = f"{what}: {sum(map(count, runs))}"
        if older_runs:
            differences = [count(new) - count(old) for new, old in zip(runs, older_runs)]
            is_worse = sum(differences) > noise(differences)
            line += f", before {sum(map(count, older_runs))}, noise {noise(differences):.1f}{': THIS RATE HAS RISEN' if is_worse else ''}"
            has_risen |= is_worse
        worst = sorted(filter(count, runs), key=count, reverse=True)[:PRINTED_SEEDS_MAX]
        print(f"{line}; seeds with most: {[run['seed'] for run in worst]}")
    return has_risen


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("tanist", help="the program")
    parser.add_argument("--worlds", type=int, default=COMPARED_WORLDS_MIN)
    parser.add_argument("--minutes", type=int, default=10, help="how long each world has faults")
    parser.add_argument("--first", type=int, default=random.randrange(10**6, 10**9), help="the first seed, to repeat a run")
    parser.add_argument("--against", metavar="OLDER_PROGRAM", help="compare the rates with this program")
    options = parser.parse_args()
    if options.against and options.worlds < COMPARED_WORLDS_MIN:
        parser.error(f"a comparison needs at least {COMPARED_WORLDS_MIN} worlds")

    seeds = range(options.first, options.first + options.worlds)
    print(f"{options.worlds} random worlds from seed {options.first} on", flush=True)
    begun = time.time()
    runs = play(options.tanist, seeds, options.minutes)
    print(f"{sum(run['simulated_s'] for run in runs) / 3600:.0f} simulated hours in {time.time() - begun:.0f} s")

    for key in ("faults", "records", "found"):
        total = sum((collections.Counter(run[key]) for run in runs), collections.Counter())
        print(f"{key}: " + ", ".join(f"{name} {count}" for name, count in sorted(total.items())))

    broken = [run for run in runs if run["violation"]]
    for run in broken:
        print(f"seed {run['seed']} breaks an invariant: {run['violation']}")
        print(f"  to find its shortest scenario: {shlex.join(command(options.tanist, run['seed'], options.minutes))}")

    losses = {run["seed"]: run["unavoidable_losses"] for run in runs if run["unavoidable_losses"]}
    losses_max = options.worlds // WORLDS_PER_LOSS_MIN
    print(f"failovers that cost replicas: {sum(losses.values())}, at most {losses_max} may occur; seeds: {list(losses)}")

    recovered = [run["seed"] for run in runs if "S18" in run["probes"]]
    print(f"worlds with a recovery: {len(recovered)}", flush=True)
    lacks_recoveries = len(recovered) < options.worlds // WORLDS_PER_RECOVERY_MAX

    older_runs = play(options.against, seeds, options.minutes) if options.against else None
    has_risen = report_rates(runs, older_runs)
    return 1 if broken or sum(losses.values()) > losses_max or lacks_recoveries or has_risen else 0


if __name__ == "__main__":
    sys.exit(main())
