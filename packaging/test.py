#!/usr/bin/env python3
"""Installs and starts each package, and restarts a running trio node by node: test.py FOLDER

FOLDER contains the packages of `make dist`. The script needs root, and installs its tools from Debian, PyPI and as Go modules.
"""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

DIST = Path(sys.argv[1]).resolve()
TOOLS = Path.home() / ".cache/tanist/packaging"
HELM = "helm.sh/helm/v4/cmd/helm@v4.3.2"
PATIENCE = 60


def run(*command: object, **options) -> str:
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, **options)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def say(text: str) -> None:
    print(f"dist-test: {text}", flush=True)


def only(pattern: str) -> Path:
    found = list(DIST.glob(pattern))
    assert len(found) == 1, f"{pattern} gives {found}"
    return found[0]


def wait_for(what: str, ready) -> None:
    end = time.monotonic() + PATIENCE
    while not ready():
        if end < time.monotonic():
            sys.exit(f"{what} has not happened within {PATIENCE} s")
        time.sleep(0.2)


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def fetch(url: str) -> str:
    try:
        with urllib.request.urlopen(url, timeout=5) as answer:
            return answer.read().decode()
    except (urllib.error.URLError, OSError):
        return ""


def create_certificates(tanist: list, folder: str) -> None:
    run(*tanist, "node", "certificates", "--for", "localhost,localhost,localhost", "--folder", folder)


def settings(node: int, ports: dict[int, int], http: int, folder: str, certificates: str) -> str:
    """The settings of a node whose Kafka cluster does not answer. Tanist's own records need none."""
    peers = ", ".join(f'{{ id = {id}, address = "127.0.0.1:{port}" }}' for id, port in ports.items())
    return f"""node.id = {node}
node.cluster = "dist-test"
node.data_dir = "{folder}/data"
node.listen = "127.0.0.1:{ports[node]}"
node.tls.cert = "{certificates}/node-{node}.crt"
node.tls.key = "{certificates}/node-{node}.key"
node.tls.ca = "{certificates}/ca.crt"
peers = [{peers}]
kafka.bootstrap.servers = "127.0.0.1:1"
api.socket = "{folder}/socket"
http.listen = "127.0.0.1:{http}"
"""


def starts(name: str, root: Path, user: str) -> None:
    """Prepares and runs a node inside a folder that looks like the root of a system."""
    http = free_port()
    inside = ["chroot", f"--userspec={user}", str(root), "/usr/bin/tanist"]
    certificates = "/var/lib/tanist/certificates"
    create_certificates(inside, certificates)
    text = settings(1, {id: free_port() for id in (1, 2, 3)}, http, "/var/lib/tanist", certificates)
    (root / "tanist.toml").write_text(text)
    run(*inside, "node", "init", "--config", "/tanist.toml")
    node = subprocess.Popen([*inside, "run", "--config", "/tanist.toml"], stderr=subprocess.DEVNULL)
    try:
        wait_for(f"the start of the {name}", lambda: fetch(f"http://127.0.0.1:{http}/livez"))
        assert "Tanist cannot act" in fetch(f"http://127.0.0.1:{http}/"), "the page is missing"
    finally:
        node.send_signal(signal.SIGTERM)
        node.wait()
    say(f"the {name} works")


def check_archive(work: Path) -> None:
    run("tar", "-xzf", only("*-linux.tar.gz"), "-C", work)
    folder = next(work.glob("tanist-*"))
    run(folder / "tanist", "config", "check", folder / "tanist.toml")
    assert ".TH" in (folder / "man/tanist.1").read_text()
    assert json.loads(only("*.cdx.json").read_text())["components"], "the list of contents is empty"
    say("the archive works")


def check_debian_package(work: Path) -> None:
    package, root = only("*.deb"), work / "debian"
    run("lintian", "--fail-on", "error", "--suppress-tags", "no-copyright-file", package)
    run("debootstrap", "--variant=minbase", "--include=systemd,ca-certificates", "stable", root)
    shutil.copy(package, root / "tanist.deb")
    run("chroot", root, "dpkg", "--install", "/tanist.deb")
    assert "tanist" in (root / "etc/passwd").read_text(), "the user is missing"
    run("chroot", root, "systemd-analyze", "verify", "--man=no", "tanist.service")
    starts("Debian package", root, "tanist:tanist")
    run("chroot", root, "dpkg", "--purge", "tanist")


def check_image(work: Path) -> None:
    layout, bundle = work / "layout", work / "bundle"
    layout.mkdir()
    run("tar", "-xf", only("*-oci.tar"), "-C", layout)
    index = json.loads((layout / "index.json").read_text())
    tag = index["manifests"][0]["annotations"]["org.opencontainers.image.ref.name"]
    run("umoci", "unpack", "--image", f"{layout}:{tag}", bundle)
    starts("container image", bundle / "rootfs", "65532:65532")
    # Without Kafka, it gets as far as the connection. For that, it must be able to write to /tmp.
    process = json.loads((bundle / "config.json").read_text())["process"]
    variables = dict(variable.split("=", 1) for variable in process["env"])
    command = [shutil.which("chroot"), "--userspec=65532:65532", bundle / "rootfs", *process["args"]]
    command += ["--bootstrap-server", f"127.0.0.1:{free_port()}", "--port", "0"]
    watch = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    assert watch.returncode == 3, watch.stderr


def check_chart(work: Path) -> None:
    chart = only("tanist-chart-*.tgz")
    helm, python = TOOLS / "bin/helm", TOOLS / "python/bin/python3"
    if not helm.exists():
        say("building Helm, which takes some minutes")
        run("go", "install", HELM, env={**os.environ, "GOBIN": str(TOOLS / "bin")})
    if not python.exists():
        run(sys.executable, "-m", "venv", TOOLS / "python")
        run(python, "-m", "pip", "install", "--quiet", "kubernetes-validate")
    options = ["--set", "kafka.bootstrapServers=kafka-1:9092"]
    run(helm, "lint", "--strict", chart, *options)
    everything = [f"--set={part}.enabled=true" for part in ("serviceMonitor", "prometheusRule", "dashboard")]
    for more in ([], ["--set=secrets={kafka}"], everything):
        manifests = work / "manifests.yaml"
        manifests.write_text(run(helm, "template", "release", chart, *options, *more))
        # The objects of the Prometheus Operator have no schema there.
        if more is not everything:
            run(TOOLS / "python/bin/kubernetes-validate", "--strict", manifests)
    say("the Helm chart is valid")


class Trio:
    """Three nodes on this machine."""

    def __init__(self, work: Path, program: Path, certificates: str) -> None:
        ports = {id: free_port() for id in (1, 2, 3)}
        self.program = program
        self.files = {}
        self.processes = {}
        for id in ports:
            folder = work / f"node-{id}"
            folder.mkdir(parents=True)
            self.files[id] = folder / "tanist.toml"
            self.files[id].write_text(settings(id, ports, free_port(), str(folder), certificates))
            run(program, "node", "init", "--config", self.files[id])
        for id in ports:
            self.start(id)

    def start(self, id: int) -> None:
        log = self.files[id].with_suffix(".log").open("a")
        command = [self.program, "run", "--config", self.files[id]]
        self.processes[id] = subprocess.Popen(command, stderr=log, stdout=log)

    def stop(self, id: int) -> None:
        self.processes[id].terminate()
        self.processes[id].wait()

    def ask(self, id: int, *question: str) -> dict:
        command = [self.program, *question, "--config", self.files[id], "-o", "json"]
        answer = subprocess.run(command, capture_output=True, text=True).stdout
        return json.loads(answer) if answer.strip() else {}

    def has_majority(self, id: int) -> bool:
        return self.ask(id, "status").get("status", {}).get("quorum") == "present"

    def records(self, id: int) -> list[str]:
        return run(self.program, "audit", "export", "--config", self.files[id]).splitlines()


def check_rolling_restart(work: Path, program: Path) -> None:
    certificates = str(work / "certificates")
    create_certificates([program], certificates)
    trio = Trio(work / "trio", program, certificates)
    try:
        wait_for("the first election", lambda: all(trio.has_majority(id) for id in (1, 2, 3)))
        trio.ask(1, "pause", "--reason", "before the restart")
        before = trio.records(1)
        for id in (1, 2, 3):
            trio.stop(id)
            others = [other for other in (1, 2, 3) if other != id]
            wait_for(f"a majority without node {id}", lambda: all(trio.has_majority(other) for other in others))
            trio.start(id)
            wait_for(f"the return of node {id}", lambda: trio.has_majority(id))
        trio.ask(2, "resume")
        wait_for("equal records", lambda: len({tuple(trio.records(id)) for id in (1, 2, 3)}) == 1)
        after = trio.records(3)
        assert after[: len(before)] == before and len(before) < len(after), "records were lost"
        assert trio.ask(3, "audit", "verify")["verified"]["faults"] == []
    finally:
        for id in trio.processes:
            trio.stop(id)
    say(f"a trio keeps its majority and all {len(after)} records during a rolling restart")


def main() -> None:
    missing = [tool for tool in ("lintian", "debootstrap", "umoci") if not shutil.which(tool)]
    if missing:
        say(f"installing {', '.join(missing)}")
        run("apt-get", "update", "-qq")
        run("apt-get", "install", "-qq", "-y", "--no-install-recommends", *missing)
    with tempfile.TemporaryDirectory(prefix="tanist-dist-") as folder:
        work = Path(folder)
        check_archive(work)
        check_image(work)
        check_rolling_restart(work, next(work.glob("tanist-*/tanist")))
        check_chart(work)
        check_debian_package(work)


main()
