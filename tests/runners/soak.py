#!/usr/bin/env python3
"""Runs the long tests that have not passed for this code yet. `make soak` calls it.

Results and logs are kept in TARGET/soak/STATE, where STATE is a hash of the files that a part depends on, at build time.
The summary of each part also goes into docs/internals/soak.md.
"""

import argparse
import collections
import contextlib
import hashlib
import json
import math
import os
import re
import select
import signal
import subprocess
import sys
import time
from pathlib import Path

TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or "target")
# With resolver 1, a plain `soak` reaches only the root package. The tests on real clusters would stay ignored.
FEATURES = "soak,tanist-lab/soak,tanist-system-tests/soak"
CARGO_TEST = ["cargo", "test", "--locked", "--workspace", "--features", FEATURES]
MAKE = ["make", "--no-print-directory"]
# These files count only for the parts that name them in `reads`. All other files count for every part.
DOCUMENTS = r".*\.md$|benches/results/|docs/images/"
# The soak writes this file itself, so it counts for no part.
TABLE = Path("docs/internals/soak.md")
# The lab needs some seconds to unfreeze and unmount its disks. SIGKILL would leave them frozen.
CLEANUP_SECONDS_MAX = 15
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
PASSED, FLAKY, FAILED, NOT_RUN, SKIPPED = "passed", "flaky", "failed", "not run", "skipped on this machine"

# `cases` matches the start of SUITE/CASE. `builds` has targets of the Makefile, or "tests" for Cargo's test programs.
# `scales` says whether SCALE adds worlds or rounds.
Part = collections.namedtuple("Part", "cases builds reads scales", defaults=[["tests"], None, False])

# The parts run in this order, the simulated ones first. A case belongs to the first part that matches it, and otherwise to `rest`.
# Split a part that takes over an hour.
PARTS = {
    "scenarios": Part("scenarios/", builds=["simulator"]),
    "matrix": Part("matrix/", builds=["checked"]),
    "worlds": Part("worlds/", builds=["checked"], scales=True),
    "bugs": Part("test/logic/injected_bugs::", reads="docs/internals/injected-bugs.md"),
    "documents": Part(
        "test/logic/documents::|test/adapters/first_hour::|test/demo/first_command_|lib/tanist/server::metrics::"
        "|lib/tanist/cli::help::|lib/tanist_lab/(bench|demo)::|test/lab/differential::fitted::",
        reads=DOCUMENTS,
    ),
    "logic": Part("test/logic/"),
    "rest": Part(None),
    "failovers": Part("test/trio_auto/(attacks|faults|gray|limits|replicas|restarts|rolling|silent|stuck)::", scales=True),
    "races": Part("test/trio_auto/late_requests::", scales=True),
    "outages": Part("test/trio_auto/(drain|dry_runs|last_replica|lost_host|racks|releases|repeated_requests)::"),
    "clusters": Part("test/trio_auto/"),
    "people": Part("test/trio_people/"),
    "kafka": Part("test/(kafka|lab)/"),
    "model": Part("test/real_model/"),
}

# Only test programs have a `folder`. Any other command is one case, which its exit code decides.
Suite = collections.namedtuple("Suite", "name command cases folder part", defaults=[["all"], None, None])

Try = collections.namedtuple("Try", "verdict seconds log")


class Results:
    """Every try of each case, for one state of the code. No verdict and no log of a try is ever replaced."""

    def __init__(self, states):
        self.states = states

    def folder(self, suite):
        return TARGET / "soak" / self.states[suite.part] / suite.name

    def path(self, suite, case, number, ending):
        return self.folder(suite) / f"{case}.{number}.{ending}"

    def tries(self, suite, case):
        """Returns the tries that have ended, oldest first."""
        tries = []
        while (path := self.path(suite, case, len(tries) + 1, "json")).exists():
            tries.append(Try(*json.loads(path.read_text()), log=path.with_suffix(".log")))
        return tries

    def running(self, suite, case, ending):
        """Returns a file of the try that has no verdict yet."""
        return self.path(suite, case, len(self.tries(suite, case)) + 1, ending)

    def begin(self, suite, case):
        """Returns the log of a new try. If the last one was interrupted, perhaps because it hung, its log gets another name."""
        log = self.running(suite, case, "log")
        if log.exists():
            log.rename(log.with_suffix(f".interrupted-{log.stat().st_mtime_ns}.log"))
        return log

    def read(self, suite, case):
        """Sums up the tries of a case: the verdict of all, the seconds of the last one, and the log of the first failure."""
        tries = self.tries(suite, case)
        if not tries:
            return Try(NOT_RUN, 0, None)

        last = tries[-1]
        failures = [earlier for earlier in tries if earlier.verdict == FAILED]
        if not failures:
            return last
        return Try(FLAKY if last.verdict == PASSED else FAILED, last.seconds, failures[0].log)

    def write(self, suite, case, verdict, began):
        seconds = time.monotonic() - began
        # Ctrl-C must not leave half a verdict.
        unfinished = self.running(suite, case, "tmp")
        unfinished.write_text(json.dumps([verdict, seconds]))
        unfinished.rename(unfinished.with_suffix(".json"))

        if verdict != PASSED or seconds >= 1:
            print(f"  {self.read(suite, case).verdict}: {case} ({seconds:.0f} s)")


@contextlib.contextmanager
def started(command, **options):
    """Starts a command in a process group of its own, and ends that whole group afterwards."""
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True, **options)
    try:
        yield process
    finally:
        # A second Ctrl-C must not interrupt the cleanup.
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGTERM)
            deadline = time.monotonic() + CLEANUP_SECONDS_MAX
            while time.monotonic() < deadline:
                process.poll()
                # Wakes frozen processes, and raises the error once the group is empty.
                os.killpg(process.pid, signal.SIGCONT)
                time.sleep(0.05)
            os.killpg(process.pid, signal.SIGKILL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)


def output_of(command):
    with started(command, stdout=subprocess.PIPE, text=True) as process:
        output = process.communicate()[0]
    if process.returncode:
        sys.exit(f"{output}`{' '.join(command)}` has failed: see the error above")
    return output


def code_states(parts, scale):
    """Returns a hash for each part. It covers the files themselves, so that a commit or a rebase alone keeps all results."""
    names = output_of(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"])
    digests = {part: hashlib.sha256(str(scale if PARTS[part].scales else 1).encode()) for part in parts}
    for name in sorted(set(names.split("\0")) - {str(TABLE)}):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            entry = name.encode() + hashlib.sha256(Path(name).read_bytes()).digest()
            for part, digest in digests.items():
                reads = PARTS[part].reads
                if not re.match(DOCUMENTS, name) or (reads and re.match(reads, name)):
                    digest.update(entry)
    return {part: digest.hexdigest()[:12] for part, digest in digests.items()}


def code_commit():
    """Returns the last commit that has changed more than documents. Results outlive the later ones."""
    code = ["--", ".", ":!*.md", ":!benches/results", ":!docs/images"]
    commit = output_of(["git", "log", "-1", "--abbrev=8", "--format=%h", *code]).strip()
    return f"{commit} with changes" if output_of(["git", "status", "--porcelain", *code]) else commit


def part_of(suite, case):
    matching = (name for name, part in PARTS.items() if part.cases and re.match(part.cases, f"{suite.name}/{case}"))
    return next(matching, "rest")


def list_cases(program, *options):
    return re.findall(r"^(.+): test$", output_of([program, "--list", *options]), re.M)


def build_test_programs():
    messages = output_of([*CARGO_TEST, "--no-run", "--message-format=json-render-diagnostics"])

    programs = []
    for message in map(json.loads, messages.splitlines()):
        program = message.get("executable")
        if program and message["profile"]["test"]:
            # With the feature `soak`, only the child processes of other tests are ignored.
            ignored = list_cases(program, "--ignored")
            cases = [case for case in list_cases(program) if case not in ignored]
            name = f"{message['target']['kind'][0]}/{message['target']['name']}"
            programs.append(Suite(name, [program], cases, Path(message["manifest_path"]).parent))
    return sorted(programs)


def build(parts, scale):
    """Builds what these parts need, and returns their suites in the order of the parts."""
    builds = {name for part in parts for name in PARTS[part].builds}
    for target in sorted(builds - {"tests"}):
        output_of([*MAKE, target])
    programs = build_test_programs() if "tests" in builds else []

    worlds = ["tests/measurements/random_worlds.py", TARGET / "checked/release/tanist", "--soak", str(scale)]
    suites = [
        Suite("doc", [*CARGO_TEST, "--doc", "--no-fail-fast"]),
        Suite("deny", [*MAKE, "deny"]),
        Suite("scenarios", [*MAKE, "--assume-old=simulator", "scenarios"]),
        *programs,
        Suite("matrix", ["tests/measurements/fault_matrix.py", TARGET / "checked/release/tanist"]),
        Suite("worlds", worlds),
    ]

    selected = []
    for part in parts:
        for suite in suites:
            if cases := [case for case in suite.cases if part_of(suite, case) == part]:
                selected.append(suite._replace(cases=cases, part=part))
    if empty := set(parts) - {suite.part for suite in selected}:
        sys.exit(f"No case belongs to {', '.join(sorted(empty))}: correct PARTS in {__file__}")
    return selected


def run_command(suite, case, results):
    began = time.monotonic()
    with results.begin(suite, case).open("wb") as log:
        with started(suite.command, stdout=log, stderr=log) as process:
            results.write(suite, case, FAILED if process.wait() else PASSED, began)


def chunks(process):
    """Yields output until the process ends, even if one of its children keeps the pipe open."""
    while True:
        has_ended = process.poll() is not None
        if select.select([process.stdout], [], [], 0.2)[0]:
            chunk = os.read(process.stdout.fileno(), 65536)
            if not chunk:
                return
            yield chunk
        elif has_ended:
            return


def verdict_of(output):
    """The last verdict counts, because a case can print such words too."""
    words = re.findall(rb"ok$|FAILED|ignored \(", output, re.M)
    if not words or words[-1] == b"FAILED":
        # tests/common/missing.rs fails with these words.
        return SKIPPED if b"SKIPPED on this machine" in output else FAILED
    return PASSED if words[-1] == b"ok" else SKIPPED


def beginning_of(case, output):
    return re.search(rb"test %b( - should panic)? +\.\.\. " % re.escape(case.encode()), output)


def run_program(suite, waiting, results, deadline):
    """Runs cases in one process, so that they share clusters, and removes them from `waiting`."""
    # libtest-mimic takes only one name to run, but many to skip.
    command = [*suite.command, "--test-threads=1", "--nocapture", "--color=never", "--exact"]
    command += [f"--skip={case}" for case in list_cases(*suite.command) if case not in waiting]
    environment = os.environ | {"CARGO_MANIFEST_DIR": str(suite.folder)}
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}

    case = waiting.pop(0)
    log = results.begin(suite, case)
    began = time.monotonic()
    output = b""
    is_failure_explained = False
    with started(command, cwd=suite.folder, env=environment, **pipes) as process:
        for chunk in chunks(process):
            output += chunk
            while waiting and (following := beginning_of(waiting[0], output)):
                finished = output[: following.start()]
                is_failure_explained |= finished.rstrip().endswith(b"FAILED")
                log.write_bytes(finished)
                results.write(suite, case, verdict_of(finished), began)
                if time.monotonic() >= deadline:
                    return

                case = waiting.pop(0)
                log = results.begin(suite, case)
                began = time.monotonic()
                output = output[following.start() :]
            log.write_bytes(output)

        # The last case also fails if the program crashes, or fails while it stops its cluster.
        verdict = verdict_of(output.rpartition(b"\ntest result: ")[0].split(b"\nfailures:\n")[0])
        if process.wait() and not is_failure_explained and b"FAILED\n" not in output:
            verdict = FAILED
        results.write(suite, case, verdict, began)


def run(suites, results, only, deadline):
    # New cases come first. Otherwise a slow case that always fails could use up every budget.
    batches = []
    for verdicts in ([NOT_RUN], [FAILED, SKIPPED]):
        for suite in suites:
            cases = [case for case in suite.cases if only.search(f"{suite.name}/{case}")]
            cases = [case for case in cases if results.read(suite, case).verdict in verdicts]
            batches.append((suite, cases))

    for suite, waiting in batches:
        while waiting and time.monotonic() < deadline:
            print(f"{suite.part}: running {len(waiting)} of {len(suite.cases)} in {results.folder(suite)}")
            results.folder(suite).mkdir(parents=True, exist_ok=True)
            if suite.folder:
                run_program(suite, waiting, results, deadline)
            else:
                run_command(suite, waiting.pop(), results)


def summarise(parts, suites, results):
    """Prints the results of all runs of this code, and returns how many cases have each verdict."""
    rows = [(suite.part, results.read(suite, case)) for suite in suites for case in suite.cases]
    columns = (PASSED, FLAKY, FAILED, NOT_RUN, SKIPPED)

    print(f"\n{'':20}", *columns, "minutes", sep="  ")
    for name in [*parts, "total"]:
        own = [result for part, result in rows if name in (part, "total")]
        counts = collections.Counter(result.verdict for result in own)
        cells = [f"{counts[column]:{len(column)}}" for column in columns]
        print(f"{name:20}", *cells, f"{sum(result.seconds for result in own) / 60:7.1f}", sep="  ")

    for _, result in rows:
        if result.verdict in (FLAKY, FAILED, SKIPPED):
            print(f"{result.verdict}: {result.log}")
    return collections.Counter(result.verdict for _, result in rows)


def write_table(parts, suites, results, commit):
    """Replaces the rows of the parts that have results for this code. The other rows keep their older commit."""
    introduction, _, table = TABLE.read_text().partition("\n| ")
    rows = {line.split()[1]: line for line in table.splitlines()[2:]}
    for part in parts:
        own = [results.read(suite, case) for suite in suites if suite.part == part for case in suite.cases]
        counts = collections.Counter(result.verdict for result in own)
        if counts[NOT_RUN] < len(own):
            minutes = f"{sum(result.seconds for result in own) / 60:.1f}"
            cells = [part, commit, len(own), counts[FAILED], counts[FLAKY], counts[NOT_RUN] + counts[SKIPPED], minutes]
            rows[part] = f"| {' | '.join(map(str, cells))} |"

    lines = [introduction, "| part | commit | cases | failed | flaky | not run | minutes |", "| --- | --- |" + " ---: |" * 5]
    lines += [rows.get(part, f"| {part} | never | | | | | |") for part in PARTS]
    TABLE.write_text("\n".join(lines) + "\n")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--budget", type=float, default=math.inf, metavar="MINUTES")
    parser.add_argument("--only", type=re.compile, default="", metavar="REGEX")
    parser.add_argument("--part", choices=PARTS, help="run only this part")
    parser.add_argument("--scale", type=int, default=1, help="play this many times as many worlds and rounds")
    options = parser.parse_args()
    if options.scale < 1:
        parser.error("the scale must be at least 1")
    parts = [options.part] if options.part else list(PARTS)

    sys.stdout.reconfigure(line_buffering=True)
    # With this variable, tests accept any output.
    os.environ.pop("UPDATE_EXPECT", None)
    os.environ["TANIST_SOAK_SCALE"] = str(options.scale)
    for number in STOP_SIGNALS:
        # `nohup` ignores SIGHUP on purpose.
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)

    # If a file changes during the build, it is not known which version the compiler has read.
    states = None
    while (current := code_states(parts, options.scale)) != states:
        states = current
        print("Building.")
        suites = build(parts, options.scale)
    results = Results(states)
    commit = code_commit()

    with contextlib.suppress(KeyboardInterrupt):
        run(suites, results, options.only, time.monotonic() + 60 * options.budget)

    counts = summarise(parts, suites, results)
    if options.scale == 1:
        write_table(parts, suites, results, commit)
    if outdated := [part for part, state in code_states(parts, options.scale).items() if state != states[part]]:
        print(f"Files have changed since the build. Run these parts again for the new code: {', '.join(outdated)}.")
    if counts[FAILED] or counts[FLAKY]:
        sys.exit(
            "Read the logs above, and mend the test or the product: a case that passes only at a later try does not count.\n"
            "If the machine was at fault, delete the files of that try."
        )
    if counts[NOT_RUN] or counts[SKIPPED]:
        sys.exit("Not every case has run. Repeat the command to continue.")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("Stopped. Repeat the command to continue.")
