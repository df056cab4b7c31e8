#!/usr/bin/env python3
"""Plays random simulated clusters on all cores, by default with fresh seeds.

No world may break an invariant. A seed that does is printed with the command that shortens it.
False alarms, late pages and the like are rates, and none may exceed its budget in budgets.toml. With --against, an older program
plays the same seeds, and no rate may rise beyond its noise. That finds smaller changes.
"""

import argparse
import collections
import concurrent.futures
import json
import math
import os
import random
import shlex
import statistics
import subprocess
import sys
import time
import tomllib
from pathlib import Path

from benchmarks_page import origin_of, replace_section

BUDGETS_FILE = Path(__file__).with_name("budgets.toml")
SOAK = tomllib.loads(BUDGETS_FILE.read_text())["soak"]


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


def read_budgets():
    return tomllib.loads(BUDGETS_FILE.read_text())["budgets"]


def budget_for(counts):
    """Returns the mean of these worlds, plus three standard deviations of its difference from the mean of as many fresh worlds.

    The nightly job compares nine rates on fresh seeds, so two deviations would often fail it without a cause.
    """
    # What has happened in no world can still happen in one.
    variance = max(statistics.variance(counts), 1 / len(counts))
    return float(f"{statistics.mean(counts) + 3 * math.sqrt(2 * variance / len(counts)):.3g}")


def write_budgets(runs, may_rise):
    limits = {} if may_rise else read_budgets()
    head = BUDGETS_FILE.read_text().split("[budgets]\n")[0]
    lines = []
    for what, count in RATES.items():
        budget = min(budget_for([count(run) for run in runs]), limits.get(what, math.inf))
        lines.append(f'"{what}" = {budget:g}\n')
    BUDGETS_FILE.write_text(f"{head}[budgets]\n{''.join(lines)}")


def publish(runs, origin):
    budgets = read_budgets()
    lines = [f"| in {len(runs)} worlds | measured | budget |", "| --- | ---: | ---: |"]
    for what, count in RATES.items():
        lines.append(f"| {what} | {sum(map(count, runs)):,} | {math.floor(budgets[what] * len(runs)):,} |")
    replace_section("rates", "\n".join(lines) + "\n", origin)


def check_budgets(runs, minutes):
    """Prints the rates that exceed their budgets. Returns whether there are any."""
    # Fewer or shorter worlds get the allowance of the soak's, because a smaller one would be less than their noise.
    worlds = max(len(runs), SOAK["worlds"]) * max(minutes / SOAK["minutes"], 1)
    budgets = read_budgets()
    is_exceeded = False
    for what, count in RATES.items():
        total, allowed = sum(map(count, runs)), math.floor(budgets[what] * worlds)
        if total > allowed:
            print(f"OVER ITS BUDGET: {what}: {total}, and at most {allowed} are allowed")
            is_exceeded = True
    return is_exceeded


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
    parser.add_argument("--worlds", type=int, default=SOAK["worlds"])
    parser.add_argument("--minutes", type=int, default=SOAK["minutes"], help="how long each world has faults")
    parser.add_argument("--first", type=int, default=random.randrange(10**6, 10**9), help="the first seed, to repeat a run")
    parser.add_argument("--against", metavar="OLDER_PROGRAM", help="compare the rates with this program")
    parser.add_argument("--soak", type=int, metavar="SCALE", help="play the fixed worlds of the soak, or this many times as many")
    parser.add_argument("--publish", action="store_true", help="with `--soak 1`: lower the budgets, and write the rates into BENCHMARKS.md")
    parser.add_argument("--new-draws", action="store_true", help="with --publish: let budgets rise, because the worlds have changed")
    options = parser.parse_args()
    if options.soak:
        options.first, options.worlds, options.minutes = SOAK["first_seed"], SOAK["worlds"] * options.soak, SOAK["minutes"]
    if (options.publish and options.soak != 1) or (options.new_draws and not options.publish):
        parser.error("--new-draws needs --publish, which needs `--soak 1`")
    if options.against and options.worlds < COMPARED_WORLDS_MIN:
        parser.error(f"a comparison needs at least {COMPARED_WORLDS_MIN} worlds")

    origin = origin_of(options.tanist) if options.publish else None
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
    if options.publish:
        # A world stops at its violation, so its counts are too low.
        complete = [run for run in runs if not run["violation"]]
        write_budgets(complete, may_rise=options.new_draws)
        publish(complete, origin)

    is_over_budget = check_budgets(runs, options.minutes)
    return 1 if broken or sum(losses.values()) > losses_max or lacks_recoveries or has_risen or is_over_budget else 0


if __name__ == "__main__":
    sys.exit(main())
