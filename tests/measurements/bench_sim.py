#!/usr/bin/env python3
"""Writes the tables of large simulated clusters into BENCHMARKS.md, and prints the simulator's speed: bench_sim.py TANIST.

Speed is measured per second of CPU time, so that other programs on the machine hardly change it. The simulator uses one thread.
"""
import json
import os
import statistics
import subprocess
import sys
import time

from benchmarks_page import origin_of, replace_section

RUNS = 5


def run(arguments):
    """Runs a simulation. Returns the results from its last line of output, its CPU time and its highest memory use."""
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, text=True) as process:
        out = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode != 0:
        sys.exit(f"{' '.join(arguments)}: exit status {process.returncode}")
    line = json.loads(out.splitlines()[-1])
    cpu = usage.ru_utime + usage.ru_stime
    figure = {"arguments": arguments[1:], "cpu_s": round(cpu, 3), "rss_mib": round(usage.ru_maxrss / 1024, 1)}
    return {**figure, **{key: line[key] for key in ("simulated_s", "node_steps", "trace")}, "at": int(time.time())}


def must_begin(arguments):
    """Checks that the large simulation runs until Tanist has detected the fault, made a plan and sent a request."""
    told = subprocess.run(arguments, stdout=subprocess.PIPE, text=True, check=True).stdout
    for word in (" finding ", " plan ", " sent "):
        if word not in told:
            sys.exit(f"{' '.join(arguments)}: the simulation ends before a line with{word}appears:\n{told}")


def play_large_clusters(tanist):
    program = os.path.join(os.path.dirname(tanist), "large-clusters")
    for section in ("hundred-brokers", "in-use"):
        table = subprocess.run([program, section], stdout=subprocess.PIPE, text=True, check=True).stdout
        replace_section(section, table, origin_of(tanist), "make bench-sim")


def main():
    tanist = sys.argv[1]
    play_large_clusters(tanist)
    must_begin([tanist, "simulate", "benches/worlds/large.scn", "--no-summary"])
    scenario = lambda name: [tanist, "simulate", f"benches/worlds/{name}.scn", "--no-summary", "-o", "json"]
    cells = {
        "quiet": [run(scenario("quiet")) for _ in range(RUNS)],
        "random": [
            run([tanist, "simulate", "--random", "--seed", str(seed), "--minutes", "60", "-o", "json"])
            for seed in range(1, RUNS + 1)
        ],
        "before": [run(scenario("large-before")) for _ in range(RUNS)],
        "large": [run(scenario("large")) for _ in range(RUNS)],
    }
    speed = lambda cell, key: statistics.median(one[key] / one["cpu_s"] for one in cells[cell])
    memory = max(one["rss_mib"] for one in cells["large"])
    # Both simulations are the same until the fault. The fastest runs were disturbed least by other programs.
    least = lambda cell: min(one["cpu_s"] for one in cells[cell])
    judged = least("large") - least("before")
    yes = lambda good: "met" if good else "missed"
    rows = [
        ("events per second, no faults", f"{speed('quiet', 'node_steps'):,.0f}", ">= 500,000", speed("quiet", "node_steps") >= 5e5),
        ("events per second, random faults", f"{speed('random', 'node_steps'):,.0f}", ">= 500,000", speed("random", "node_steps") >= 5e5),
        ("simulated seconds per second, no faults", f"{speed('quiet', 'simulated_s'):,.0f}", ">= 2,000", speed("quiet", "simulated_s") >= 2000),
        ("simulated seconds per second, random faults", f"{speed('random', 'simulated_s'):,.0f}", "-", None),
        ("memory for 200 brokers and 200,000 partitions", f"{memory:,.0f} MiB", "<= 1,024 MiB", memory <= 1024),
        ("CPU time from the death of one of these brokers to Tanist's first request, for all nodes and Kafka", f"{judged:.2f} s", "<= 1.5 s", judged <= 1.5),
    ]
    table = ["| measurement | result | goal | verdict |", "| --- | ---: | ---: | --- |"]
    table += [f"| {what} | {value} | {goal} | {'-' if good is None else yes(good)} |" for what, value, goal, good in rows]
    print("\n".join(table))


if __name__ == "__main__":
    main()
