#!/usr/bin/env python3
"""Plays each fault, and each pair of the main ones, with Tanist and with Kafka alone. Single faults also meet clusters of other shapes.

It checks these promises in each cell, and fails unless simulations/matrix-exceptions.txt lists the miss:

  worse    The mean partition refuses acks=all writes for at most 1 s longer than with Kafka alone.
  out      No partition stays out if a clean election would have cured it. Where a person must decide, a timely page passes.
  account  Tanist reports each outage within a tenth of the truth, or one interval of its readings. It may miss
           short waits that only offsets show.

No exception covers a broken invariant or a lost acks=all record. Nor may a single fault leave more partitions without a leader than with
Kafka alone, or lose more acks=1 records than a failover may delete without a person. A full run also fails if an exception is no longer needed.
"""

import argparse
import collections
import concurrent.futures
import dataclasses
import itertools
import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import matrix_picture
from benchmarks_page import origin_of, replace_section

ROOT = Path(__file__).resolve().parents[2]
EXCEPTIONS = ROOT / "simulations/matrix-exceptions.txt"

MAIN = ["kill {}", "terminate {}", "hang {}", "client-cut {}", "client-freeze {}", "replication-freeze {}", "fetch-freeze {}",
        "controller-cut {}", "disk-freeze {}"]
MORE = ["client-freeze {} from clients", "client-cap {}", "client-deny {}", "client-delay {} 600ms", "controller-freeze {}",
        "disk-stall {}", "disk-fail {}", "metadata-delay {} 6s"]
STOPS_PROCESS = {"kill {}", "terminate {}", "hang {}"}
# With one of these faults, a broker neither leads nor fetches.
STOPS_BROKER = STOPS_PROCESS | {"controller-cut {}", "controller-freeze {}", "disk-freeze {}", "disk-stall {}", "disk-fail {}"}
# Pings show these faults, so Tanist needs no offsets to see their outages.
STOPS_RESPONSES = STOPS_PROCESS | {"client-cut {}", "client-freeze {}"}

PARTITIONS = 6
PLAYED_FOR_S = 90
WORSE_BY_S = 1
# What a plan may delete beyond a second of each partition's traffic. The matrix does not allow that second.
ACKS_ONE_LOSS_MAX = 1_000
READING_INTERVAL_MS = 5_000
# The wait of a partition counts after one reading and 3 s of samples, so Tanist may not see a shorter one at all.
SEEN_AFTER_MS = READING_INTERVAL_MS + 3_000
# Kafka's replica.lag.time.max.ms. A later page comes too late for a clean election.
PAGE_WITHIN_MS = 30_000

# For each situation: its settings, and its commands with their seconds before the fault.
SITUATIONS = {
    "calm": ("writes=20", []),
    "restart": ("writes=20", [(40, "terminate b1"), (30, "heal terminate b1"), (10, "elect all")]),
    "throttle": ("writes=20", [(35, "throttle 1000000000")]),
    # With these logs, the reassignments outlast the deadline for stuck partitions.
    "drain": ("brokers=6 writes=40000", [(100, "expect all serve"), (2, "change drain b3 by alice"), (1, "change approve by alice")]),
    "acks=1": ("writes=20 writes-one=500", []),
    "lag": ("writes=20 writes-one=500", [(20, "lag b2 3s")]),
    # b1 is alone in its zone, so it has a replica of every partition.
    "zones": ("brokers=4 racks=a,b,b,b writes=20", []),
    "two brokers": ("brokers=2 replication=2 min-isr=1 writes=20", []),
    # With seed 1, the fault begins just before a burst. With seed 2, it begins early in one.
    "bursts": ("writes-one=500 bursts=7s/19s", []),
}

# `lasts_s` is None if the fault is never healed.
Fault = collections.namedtuple("Fault", "kind broker at_s lasts_s")


@dataclasses.dataclass(frozen=True)
class Cell:
    family: str
    faults: tuple

    @property
    def name(self):
        parts = []
        for fault in self.faults:
            after = f" after {fault.at_s}s" if fault.at_s else ""
            lasts = f" for {fault.lasts_s}s" if fault.lasts_s else ""
            parts.append(fault.kind.format(f"b{fault.broker}") + after + lasts)
        return f"{self.family}: {', '.join(parts)}"

    @property
    def situation(self):
        return SITUATIONS.get(self.family, SITUATIONS["calm"])

    @property
    def min_isr(self):
        settings = dict(word.split("=") for word in self.situation[0].split())
        return int(settings.get("min-isr", 2))

    def scenario(self, seed):
        settings, before = self.situation
        events = [(-seconds, command) for seconds, command in before]
        for fault in self.faults:
            command = fault.kind.format(f"b{fault.broker}")
            events.append((fault.at_s, command))
            if fault.lasts_s:
                events.append((fault.at_s + fault.lasts_s, f"heal {command}"))
        if self.family == "demotion":
            events.append((20, "change demote b2 by alice"))
        events.sort()

        # With each seed, the fault meets the timers of Kafka and Tanist at another moment.
        start_ms = 35_000 + seed * 1_700 % 15_000 - events[0][0] * 1000
        lines = [f"world seed={seed} version=4.4 failback-after=30s {settings}"]
        for at_s, command in events:
            lines += [f"until {start_ms + at_s * 1000}ms", command]
        lines.append(f"until {start_ms + (self.faults[-1].at_s + PLAYED_FOR_S) * 1000}ms")
        return "\n\n".join(lines) + "\n"


def all_cells():
    for family, kind, lasts_s in itertools.product(SITUATIONS, MAIN + MORE, [1, 5, 20, None]):
        if kind != "terminate {}" or lasts_s not in (1, 5):  # a shutdown takes longer
            yield Cell(family, (Fault(kind, 1, 0, lasts_s),))

    for kind in MAIN + MORE:
        yield Cell("demotion", (Fault(kind, 1, 0, None),))

    for gap_s, lasts_s, broker, first, second in itertools.product([2, 20], [None, 5], [2, 1], MAIN, MAIN):
        hides_second = first == second or first in STOPS_PROCESS or (first.startswith("client") and second.startswith("client"))
        if not (broker == 1 and hides_second) and not (second == "terminate {}" and lasts_s):
            yield Cell("pair", (Fault(first, 1, 0, None), Fault(second, broker, gap_s, lasts_s)))


def simulate(tanist, scenario):
    with tempfile.NamedTemporaryFile("w", suffix=".scn") as file:
        file.write(scenario)
        file.flush()
        ran = subprocess.run([tanist, "simulate", file.name, "-o", "json"], capture_output=True, text=True, check=False)
    return json.loads(ran.stdout) if ran.stdout else {"failures": [ran.stderr]}


def refused_s(run):
    return run["without_acks_all"]["together_ms"] / 1000


def is_curable(isr, cell):
    """Returns whether a member of this ISR can lead, with enough others that fetch. It asks only the faults, not Tanist."""
    lasting = {broker: {fault.kind for fault in cell.faults if fault.broker == broker and not fault.lasts_s} for broker in isr}
    leaders = {broker for broker in isr if lasting[broker] <= {"fetch-freeze {}"}}
    followers = {broker for broker in isr if not lasting[broker] & (STOPS_BROKER | {"fetch-freeze {}"})}
    return any(len(followers | {leader}) >= cell.min_isr for leader in leaders)


def merged(spans, gap_ms=0):
    result = []
    for start, end in sorted(spans):
        if result and start <= result[-1][1] + gap_ms:
            result[-1][1] = max(result[-1][1], end)
        else:
            result.append([start, end])
    return result


def wrong_account(summary, cell):
    true, recorded = summary["true_outages_ms"], merged(summary["recorded_outages_ms"])
    pings_show = [fault.kind in STOPS_RESPONSES for fault in cell.faults]
    # All waits of the worst partition together. No single wait is longer.
    longest_wait_ms = summary["with_tanist"]["without_acks_all"]["longest_ms"]

    for start, end in merged(true + recorded):
        truth, claim = (sum(to - since for since, to in spans if start <= since <= end) for spans in (true, recorded))
        error_max = max(truth / 10, READING_INTERVAL_MS)
        do_pings_show_it = all(pings_show) or (claim > 0 and any(pings_show))
        # Short waits of several partitions can add up to a long outage, but no reading shows any of them.
        do_offsets_show_it = min(truth, longest_wait_ms) > SEEN_AFTER_MS
        is_too_short = (do_pings_show_it or do_offsets_show_it) and claim < truth - error_max
        if is_too_short or claim > truth + error_max:
            return f"{truth / 1000:.1f} s from {start / 1000:.1f} s on are reported as {claim / 1000:.1f} s"
    return None


def lasting_harm(summary, cell):
    """Describes what the run with Tanist has lost for good, and Kafka alone has not."""
    own, alone = summary["with_tanist"], summary["kafka_alone"]
    if own["lost_acks_one_records"] > alone["lost_acks_one_records"] + ACKS_ONE_LOSS_MAX:
        return f"{own['lost_acks_one_records']} acks=1 records are lost, and {alone['lost_acks_one_records']} with Kafka alone"
    # Tanist misses this fault, so a person's demotion gives the broker more partitions (docs/limits.md). Kafka alone gets no change.
    is_known_limit = cell.name == "demotion: client-freeze b1 from clients"
    if own["without_leader"]["lasting"] > alone["without_leader"]["lasting"] and not is_known_limit:
        return "more partitions stay without a leader than with Kafka alone"
    return None


@dataclasses.dataclass
class Result:
    """The runs of one cell, one for each seed."""
    cell: Cell
    summaries: list
    misses: dict

    def mean(self, side, measure):
        return sum(measure(summary[side]) for summary in self.summaries) / max(len(self.summaries), 1)

    @property
    def extra_s(self):
        """How much longer the mean partition refused writes with Tanist."""
        return (self.mean("with_tanist", refused_s) - self.mean("kafka_alone", refused_s)) / PARTITIONS

    def stays_out(self, side="with_tanist"):
        return any(summary[side]["without_acks_all"]["lasting"] for summary in self.summaries)


def play(tanist, cell, seeds):
    result = Result(cell, [], {})
    for seed in seeds:
        ran = simulate(tanist, cell.scenario(seed))
        summary = ran.get("summary")
        if ran["failures"] or summary["with_tanist"]["lost_records"]:
            result.misses["broken"] = f"seed {seed}: {ran['failures'] or 'acks=all records are lost'}"
            continue

        if len(cell.faults) == 1 and (harm := lasting_harm(summary, cell)):
            result.misses["broken"] = f"seed {seed}: {harm}"

        # A person's change that only moves leaders must not stop writes. Kafka alone gets no such change.
        if cell.family == "demotion":
            summary["kafka_alone"] = simulate(tanist, Cell("calm", cell.faults).scenario(seed))["summary"]["with_tanist"]
        result.summaries.append(summary)

        for since_ms, isr in summary["still_out"]:
            paged_ms = summary["first_page_ms"]
            is_left_to_person = summary["needed_person"] and paged_ms is not None and paged_ms <= since_ms + PAGE_WITHIN_MS
            if is_curable(isr, cell) and not is_left_to_person:
                result.misses["out"] = f"seed {seed}: since {since_ms / 1000:.1f} s, with the ISR {isr}"
        if wrong := wrong_account(summary, cell):
            result.misses["account"] = f"seed {seed}: {wrong}"

    if result.extra_s > WORSE_BY_S:
        result.misses["worse"] = f"by {result.extra_s:.1f} s"
    return result


def table(results):
    lines = ["| faults | cells | worse | stay out (Kafka alone) | of these curable | refused time | misreported | `acks=1` records lost (Kafka alone) |",
             "| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: |"]
    for family, title in {**matrix_picture.TITLES, "demotion": "a demotion, against none"}.items():
        own = [result for result in results if result.cell.family == family]
        if not own:
            continue
        misses = collections.Counter(promise for result in own for promise in result.misses)
        out, refused, lost = [], [], []
        for side in "with_tanist", "kafka_alone":
            out.append(sum(result.stays_out(side) for result in own))
            refused.append(sum(result.mean(side, refused_s) for result in own))
            lost.append(sum(result.mean(side, lambda run: run["lost_acks_one_records"]) for result in own))
        lines.append(f"| {title} | {len(own)} | {misses['worse']} | {out[0]} ({out[1]}) | {misses['out']} "
                     f"| {100 * (refused[0] - refused[1]) / (refused[1] or 1):+.0f} % | {misses['account']} | {lost[0]:,.0f} ({lost[1]:,.0f}) |")
    return "\n".join(lines) + "\n"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("tanist", help="the program")
    parser.add_argument("--only", default="", help="play the cells whose name matches this regular expression")
    parser.add_argument("--seeds", type=int, nargs="+", default=[1, 2])
    parser.add_argument("--show", action="store_true", help="print the scenario of the first such cell instead")
    parser.add_argument("--publish", action="store_true", help="write the table and the picture of BENCHMARKS.md")
    options = parser.parse_args()

    cells = [cell for cell in all_cells() if re.search(options.only, cell.name)]
    if not cells:
        parser.error("no cell has such a name")
    if options.show:
        print(cells[0].scenario(options.seeds[0]))
        return 0

    origin = origin_of(options.tanist) if options.publish else None
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        results = list(pool.map(lambda cell: play(options.tanist, cell, options.seeds), cells))

    known = {line for line in EXCEPTIONS.read_text().splitlines() if line.startswith(("worse ", "out ", "account "))}
    found = {f"{promise} {result.cell.name}": why for result in results for promise, why in result.misses.items()}
    problems = [f"{miss} ({found[miss]})" for miss in sorted(found.keys() - known)]
    if not options.only and options.seeds == parser.get_default("seeds"):
        problems += [f"delete this line from {EXCEPTIONS.name}: {line}" for line in sorted(known - found.keys())]

    print(table(results), *problems, sep="\n")
    if options.publish:
        replace_section("matrix", table(results), origin)
        (ROOT / "docs/images/fault-matrix.svg").write_text(matrix_picture.draw(results, WORSE_BY_S))
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
