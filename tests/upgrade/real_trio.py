"""A trio in mode `auto` beside a real Kafka cluster, for freeze_data.py and try_upgrade.py."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

LAB = Path(os.environ.get("CARGO_TARGET_DIR") or "target").resolve() / "debug/tanist-lab"
NODES = (1, 2, 3)
SETTINGS = {"TANIST__ACT__MODE": "auto", "TANIST__ACT__FAILBACK_AFTER": "1s", "TANIST__DETECT__HEALTHY_AFTER": "1s"}
WAIT_SECONDS_MAX = 180


def run(*command):
    return subprocess.run(list(map(str, command)), check=True, capture_output=True, text=True).stdout


def wait_for(what, is_reached):
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while time.monotonic() < deadline:
        # A node that is starting does not respond yet.
        with contextlib.suppress(subprocess.CalledProcessError):
            if is_reached():
                return
        time.sleep(0.5)
    raise TimeoutError(f"Waited in vain for {what}.")


class Trio:
    def __init__(self, program, folder):
        self.programs = dict.fromkeys(NODES, Path(program).resolve())
        self.folder = folder / "trio"
        self.kafka = folder / "kafka"
        self.processes = {}

    def command(self, node, *arguments):
        return [self.programs[node], *arguments, "--config", self.folder / f"node-{node}.toml"]

    def ask(self, *arguments, node=1):
        return run(*self.command(node, *arguments))

    def start(self, *nodes):
        for node in nodes:
            with open(self.folder / f"node-{node}.log", "a") as log:
                self.processes[node] = subprocess.Popen(self.command(node, "run"), stdout=log, stderr=log, env=os.environ | SETTINGS)
        for node in nodes:
            wait_for(f"n{node} to catch up", lambda: self.has_caught_up(node))

    def stop(self, *nodes):
        for node in nodes:
            process = self.processes.pop(node)
            process.terminate()
            process.wait()

    def members(self, node=1):
        return json.loads(self.ask("node", "list", "-o", "json", node=node))["nodes"]

    def has_caught_up(self, node):
        members = self.members(node)
        version = members["nodes"][node - 1]["version"]
        is_recorded = version and version["program"] in run(self.programs[node], "--version")
        return members["trio_leader"] and is_recorded and len({member["stored_record"] for member in members["nodes"]}) == 1

    def records(self, kind=None):
        records = [json.loads(line)["record"] for line in self.ask("audit", "export").splitlines()[1:]]
        return [record for record in records if kind is None or kind in record["body"]]

    def cause(self, kind, action, *arguments):
        """Runs a command of the lab, and waits for another record of this kind."""
        before = len(self.records(kind))
        run(LAB, action, self.kafka, *arguments)
        wait_for(f"a record '{kind}'", lambda: len(self.records(kind)) > before)

    def fail_over(self, broker):
        wait_for("a healthy cluster", lambda: self.ask("restart-check", broker))
        self.cause("outcome", "fault", f"kill {broker}")

    def heal(self):
        self.cause("incident_closed", "heal")


@contextlib.contextmanager
def running_trio(program):
    """Starts three brokers and the trio. b1 leads the topic `orders`, and b2 the topic `payments`."""
    # The path of a Unix socket must be short.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        trio = Trio(program, Path(folder))
        lab = subprocess.Popen([LAB, "up", "--dir", trio.kafka], stdout=subprocess.DEVNULL)
        try:
            wait_for("Kafka", lambda: run(LAB, "status", trio.kafka))
            run(LAB, "topic", trio.kafka, "orders", "--leader", "b1")
            run(LAB, "topic", trio.kafka, "payments", "--leader", "b2")

            brokers = json.loads((trio.kafka / "lab.json").read_text())["brokers"]
            servers = ",".join(broker["listeners"]["tanist1"] for broker in brokers)
            run(trio.programs[1], "node", "setup", "--bootstrap-server", servers, "--folder", trio.folder)
            trio.start(*NODES)
            yield trio
        except subprocess.CalledProcessError as error:
            sys.exit(f"{error}\n{error.stdout}{error.stderr}")
        except TimeoutError as error:
            for log in sorted(trio.folder.glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-15:], sep="\n")
            sys.exit(str(error))
        finally:
            trio.stop(*trio.processes)
            lab.terminate()
            lab.wait()
