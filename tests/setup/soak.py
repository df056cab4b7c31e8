#!/usr/bin/env python3
"""Runs the long tests that have not passed for this code yet. `make soak` calls it.

Results and logs are kept in TARGET/soak/STATE, where STATE is a hash of the files at build time.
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
CARGO_TEST = ["cargo", "test", "--locked", "--workspace", "--features", "soak"]
MAKE = ["make", "--no-print-directory"]
TESTED_MARKDOWN = {"README.md", "docs/tutorial.md", "docs/internals/injected-bugs.md", "docs/reference/metrics.md"}
# The lab needs some seconds to unfreeze and unmount its disks. SIGKILL would leave them frozen.
CLEANUP_SECONDS_MAX = 15
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
PASSED, FAILED, NOT_RUN, SKIPPED = "passed", "failed", "not run", "skipped on this machine"

# Only test programs have a `folder`. Any other command is one case, which its exit code decides.
Suite = collections.namedtuple("Suite", "name command cases folder", defaults=[["all"], None])


class Results:
    """The newest result of each case for one state of the code."""

    def __init__(self, state):
        self.folder = TARGET / "soak" / state

    def path(self, suite, case, ending):
        return self.folder / suite.name / f"{case}.{ending}"

    def read(self, suite, case):
        """Returns the verdict and the seconds. A half-written file counts as no result."""
        try:
            return json.loads(self.path(suite, case, "json").read_text())
        except (FileNotFoundError, ValueError):
            return NOT_RUN, 0

    def write(self, suite, case, verdict, began):
        seconds = time.monotonic() - began
        self.path(suite, case, "json").write_text(json.dumps([verdict, seconds]))
        if verdict != PASSED or seconds >= 1:
            print(f"  {verdict}: {case} ({seconds:.0f} s)")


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


def code_state():
    """Hashes the files themselves, so that a commit or a rebase alone keeps all results."""
    names = output_of(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"])
    digest = hashlib.sha256()
    for name in sorted(set(names.split("\0"))):
        if name in TESTED_MARKDOWN or not name.endswith(".md"):
            with contextlib.suppress(FileNotFoundError, IsADirectoryError):
                digest.update(name.encode() + hashlib.sha256(Path(name).read_bytes()).digest())
    return digest.hexdigest()[:12]


def list_cases(program, *options):
    return re.findall(r"^(.+): test$", output_of([program, "--list", *options]), re.M)


def build():
    """Builds all programs and returns the suites. Commands that read the sources come first."""
    output_of([*MAKE, "simulator", "checked"])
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

    worlds = ["tests/setup/random_worlds.py", TARGET / "checked/release/tanist", "1000"]
    return [
        Suite("doc", [*CARGO_TEST, "--doc", "--no-fail-fast"]),
        Suite("deny", [*MAKE, "deny"]),
        Suite("scenarios", [*MAKE, "--assume-old=simulator", "scenarios"]),
        *sorted(programs),
        Suite("matrix", ["tests/setup/fault_matrix.py", TARGET / "checked/release/tanist"]),
        Suite("worlds", worlds),
    ]


def run_command(suite, case, results):
    began = time.monotonic()
    with results.path(suite, case, "log").open("wb") as log:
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
    began = time.monotonic()
    output = b""
    is_failure_explained = False
    with started(command, cwd=suite.folder, env=environment, **pipes) as process:
        for chunk in chunks(process):
            output += chunk
            while waiting and (following := beginning_of(waiting[0], output)):
                finished = output[: following.start()]
                is_failure_explained |= finished.rstrip().endswith(b"FAILED")
                results.path(suite, case, "log").write_bytes(finished)
                results.write(suite, case, verdict_of(finished), began)
                if time.monotonic() >= deadline:
                    return

                case = waiting.pop(0)
                began = time.monotonic()
                output = output[following.start() :]
            results.path(suite, case, "log").write_bytes(output)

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
            cases = [case for case in cases if results.read(suite, case)[0] in verdicts]
            batches.append((suite, cases))

    for suite, waiting in batches:
        while waiting and time.monotonic() < deadline:
            print(f"{suite.name}: running {len(waiting)} of {len(suite.cases)}")
            (results.folder / suite.name).mkdir(parents=True, exist_ok=True)
            if suite.folder:
                run_program(suite, waiting, results, deadline)
            else:
                run_command(suite, waiting.pop(), results)


def summarise(suites, results):
    """Prints the results of all runs of this code, and returns whether every case has passed."""
    rows = [(suite, case, *results.read(suite, case)) for suite in suites for case in suite.cases]
    columns = (PASSED, FAILED, NOT_RUN, SKIPPED)

    print(f"\n{'':20}", *columns, "minutes", sep="  ")
    for name in [suite.name for suite in suites if suite.cases] + ["total"]:
        own = [result for suite, _, *result in rows if name in (suite.name, "total")]
        counts = collections.Counter(verdict for verdict, _ in own)
        cells = [f"{counts[column]:{len(column)}}" for column in columns]
        print(f"{name:20}", *cells, f"{sum(seconds for _, seconds in own) / 60:7.1f}", sep="  ")

    for suite, case, verdict, seconds in rows:
        if verdict in (FAILED, SKIPPED):
            print(f"{verdict} after {seconds:.0f} s: {results.path(suite, case, 'log')}")
    return all(verdict == PASSED for _, _, verdict, _ in rows)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--budget", type=float, default=math.inf, metavar="MINUTES")
    parser.add_argument("--only", type=re.compile, default="", metavar="REGEX")
    options = parser.parse_args()

    sys.stdout.reconfigure(line_buffering=True)
    # With this variable, tests accept any output.
    os.environ.pop("UPDATE_EXPECT", None)
    for number in STOP_SIGNALS:
        # `nohup` ignores SIGHUP on purpose.
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)

    # If a file changes during the build, it is not known which version the compiler has read.
    state = None
    while (current := code_state()) != state:
        state = current
        results = Results(state)
        print(f"Building. Results and logs go to {results.folder}.")
        suites = build()

    with contextlib.suppress(KeyboardInterrupt):
        run(suites, results, options.only, time.monotonic() + 60 * options.budget)

    has_passed = summarise(suites, results)
    if code_state() != state:
        print("Files have changed since the build. These results do not count for the new code.")
    if not has_passed:
        sys.exit("Not every case has passed. Run `make soak` to continue.")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("Stopped. Run `make soak` to continue.")
