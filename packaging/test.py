#!/usr/bin/env python3
"""Installs and starts each package, and restarts a running trio node by node: test.py FOLDER LAB

FOLDER contains the packages of `make dist`. LAB is the program tanist-lab, which starts a broker for `tanist watch`.
The script needs root, and installs missing tools from Debian, PyPI and as Go modules.
"""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

from testing import PACKAGING, TOOLS, dockerfile_settings, fetch, run, say, wait_for

DIST, LAB = (Path(argument).resolve() for argument in sys.argv[1:])
HELM = "helm.sh/helm/v4/cmd/helm@v4.3.2"
DEBIAN_PACKAGES = ("lintian", "debootstrap", "skopeo", "umoci")
# Linux hands out the ports from 32768 on by itself. `node init` could get one of those before its node listens there.
UNTRIED_PORTS = iter(range(20000, 32768))


def only(pattern: str) -> Path:
    found = list(DIST.glob(pattern))
    assert len(found) == 1, f"{pattern} gives {found}"
    return found[0]


def free_port() -> int:
    for port in UNTRIED_PORTS:
        with suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    sys.exit("no port is free on 127.0.0.1")


@contextmanager
def running(*command: object, **options):
    process = subprocess.Popen([str(word) for word in command], **options)
    try:
        yield process
    finally:
        process.terminate()
        process.wait()


def create_certificates(tanist: list, folder: str) -> None:
    run(*tanist, "node", "certificates", "--for", "localhost,localhost,localhost", "--folder", folder)


def settings(node: int, ports: dict[int, int], http_port: int, folder: str, certificates: str) -> str:
    """The settings of a node whose Kafka cluster does not respond. Tanist's own records need none."""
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
http.listen = "127.0.0.1:{http_port}"
"""


def measure_speaks_tls(*command: object) -> None:
    """tanist-measure must accept SCRAM and begin a TLS handshake. It can do neither without OpenSSL."""
    *inside, program = command
    root = Path(inside[-1] if inside else "/")
    with socket.create_server(("127.0.0.1", 0)) as server, tempfile.NamedTemporaryFile("w", dir=root / "tmp") as file:
        server.settimeout(30)
        print("security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", "sasl.username=a", "sasl.password=b",
              f"bootstrap.servers=127.0.0.1:{server.getsockname()[1]}", sep="\n", file=file, flush=True)
        os.chmod(file.name, 0o644)
        arguments = ["--topic", "test", "--command-config", f"/tmp/{Path(file.name).name}"]
        with running(*command, *arguments, stdout=subprocess.DEVNULL), server.accept()[0] as connection:
            assert connection.recv(2) == b"\x16\x03", f"{program} does not begin a TLS handshake"


def starts(name: str, root: Path, user: str) -> None:
    """Prepares and runs a node inside a folder that looks like the root of a system."""
    port = free_port()
    inside = ["chroot", f"--userspec={user}", str(root), "/usr/bin/tanist"]
    certificates = "/var/lib/tanist/certificates"
    create_certificates(inside, certificates)
    text = settings(1, {id: free_port() for id in (1, 2, 3)}, port, "/var/lib/tanist", certificates)
    (root / "tanist.toml").write_text(text)
    run(*inside, "node", "init", "--config", "/tanist.toml")
    with running(*inside, "run", "--config", "/tanist.toml", stderr=subprocess.DEVNULL):
        wait_for(f"the first page of the {name}", lambda: "Tanist cannot act" in fetch(f"127.0.0.1:{port}", "/")[1])
    measure_speaks_tls(*inside[:-1], "/usr/bin/tanist-measure")
    say(f"the {name} works")


def check_archive(work: Path) -> None:
    run("tar", "-xzf", only("*-linux.tar.gz"), "-C", work)
    folder = next(work.glob("tanist-*"))
    certificates, example = work / "certificates", work / "example.toml"
    create_certificates([folder / "tanist"], str(certificates))
    text = (folder / "tanist.toml").read_text().replace("/etc/tanist/node.", "/etc/tanist/node-1.")
    example.write_text(text.replace("/etc/tanist", str(certificates)))
    run(folder / "tanist", "config", "check", example)
    assert ".TH" in (folder / "man/tanist.1").read_text()
    for contents in ("*-linux.cdx.json", "*-measure.cdx.json"):
        assert json.loads(only(contents).read_text())["components"], f"the list {contents} is empty"
    measure_speaks_tls(folder / "tanist-measure")
    say("the archive works")


def check_debian_package(work: Path) -> None:
    package, root = only("*.deb"), work / "debian"
    assert "libc6 (>=" in run("dpkg-deb", "--field", package, "Depends"), "the package does not name its C library"
    run("lintian", "--fail-on", "error", "--suppress-tags", "no-copyright-file", package)
    run("debootstrap", "--variant=minbase", "--include=systemd,ca-certificates", "stable", root)
    shutil.copy(package, root / "tanist.deb")
    run("chroot", root, "dpkg", "--install", "/tanist.deb")
    assert "tanist" in (root / "etc/passwd").read_text(), "the user is missing"
    run("chroot", root, "systemd-analyze", "verify", "--man=no", "tanist.service")
    starts("Debian package", root, "tanist:tanist")
    run("chroot", root, "dpkg", "--purge", "tanist")


def unpack_image(work: Path, program: Path) -> tuple[Path, dict]:
    """Returns the folder with the files of the image, and its configuration."""
    bundle = work / "bundle"
    if not any(DIST.glob("*-image.tar")):
        say("SKIPPED the built image, because `make dist` wrote none; testing the Dockerfile's files and settings")
        run(PACKAGING / "image-root.sh", program, bundle / "rootfs")
        return bundle / "rootfs", dockerfile_settings()

    layout = f"{work}/layout:tanist"
    run("skopeo", "copy", f"docker-archive:{only('*-image.tar')}", f"oci:{layout}")
    run("umoci", "unpack", "--image", layout, bundle)
    return bundle / "rootfs", json.loads(run("skopeo", "inspect", "--config", f"oci:{layout}"))["config"]


def check_image(work: Path, program: Path) -> None:
    root, image = unpack_image(work, program)
    version = run("chroot", root, "/usr/bin/tanist", "--version")
    assert version == run(program, "--version"), f"the image has another version or commit than the archive: {version}"
    starts("container image", root, image["User"])
    description = work / "kafka/lab.json"
    with running(LAB, "up", "--brokers", 1, "--combined", "--dir", description.parent, stdout=subprocess.DEVNULL):
        wait_for("the start of Kafka", description.exists)
        check_watch(root, image, json.loads(description.read_text())["brokers"][0]["listeners"]["tanist1"])


def check_watch(root: Path, image: dict, broker: str) -> None:
    """Starts the image without a command, as a compose file that was written for kafka-ui does."""
    port = free_port()
    variables = dict(variable.split("=", 1) for variable in image["Env"]) | {
        "KAFKA_CLUSTERS_0_NAME": "shop",
        "KAFKA_CLUSTERS_0_BOOTSTRAPSERVERS": broker,
        "KAFKA_CLUSTERS_0_PROPERTIES_SECURITY_PROTOCOL": "PLAINTEXT",
        "SERVER_PORT": str(port),
    }
    # Behind a published port, visitors come from an address of the network.
    host = next((address for address in run("hostname", "-I").split() if "." in address), "127.0.0.2")
    server, log = f"{host}:{port}", root.parent / "log"
    command = [shutil.which("chroot"), f"--userspec={image['User']}", root, *image["Entrypoint"], *image["Cmd"]]
    with running(*command, env=variables, stdout=log.open("w")) as watch:
        wait_for("the start of `tanist watch`", lambda: fetch(server, "/livez")[0] == 200)
        token = re.search(rf"http://localhost:{port}/sign-in\?token=(\S+)", log.read_text())[1]
        for path, refused in {"/": 303, "/api/v1/status": 401, "/metrics": 401}.items():
            for visited in (server, f"localhost:{port}"):
                assert fetch(visited, path)[0] == refused, f"{visited}{path} responds without the token"
            assert fetch(server, path, Authorization="Bearer tanist_x")[0] == refused, f"{path} takes a wrong token"
            wait_for(f"a response at {path}", lambda: fetch(server, path, Authorization=f"Bearer {token}")[0] == 200)
        cookie = re.search(r"tanist-session[^=]*=[^;]+", fetch(server, f"/sign-in?token={token}")[1])[0]
        shown = ("| shop</title>", 'href="/brokers/b1"')
        wait_for("a page with the broker", lambda: all(part in fetch(server, "/", Cookie=cookie)[1] for part in shown))
    assert watch.returncode == 0 and not list((root / "tmp").iterdir()), "`tanist watch` has not tidied up"
    say(f"the image reads the variables of kafka-ui, and responds at {host} only with its token")


def check_pod(manifests: str) -> None:
    """Both containers must get the variables, and each secret that the settings name."""
    folders = set(re.findall(r'= "(/etc/tanist/secrets/[^/]+)/', manifests))
    assert len(folders) == 2, folders
    for part in ("name: TANIST_LOG", "secretRef:", *(f"mountPath: {folder}," for folder in folders)):
        assert manifests.count(part) == 2, f"a container lacks {part}"
    assert "kind: ServiceAccount" in manifests and "serviceAccountName: release" in manifests
    assert "automountServiceAccountToken: false" in manifests


def check_chart(work: Path) -> None:
    chart = only("tanist-chart-*.tgz")
    helm, python = Path(shutil.which("helm") or TOOLS / "bin/helm"), TOOLS / "python/bin/python3"
    if not helm.exists():
        say("building Helm, which takes some minutes")
        run("go", "install", HELM, env={**os.environ, "GOBIN": str(TOOLS / "bin")})
    if not python.exists():
        run(sys.executable, "-m", "venv", TOOLS / "python")
        run(python, "-m", "pip", "install", "--quiet", "kubernetes-validate")
    options = ["--kube-version", "1.31.0", "--set", "kafka.bootstrapServers=kafka-1:9092"]
    run(helm, "lint", "--strict", chart, *options)
    everything = [f"--set={part}.enabled=true" for part in ("serviceMonitor", "prometheusRule", "dashboard")]
    zones = ["--set=requireZones=true"]
    strimzi = ["--values", PACKAGING / "chart/values-strimzi.yaml"]
    variables = ["--set=env[0].name=TANIST_LOG,env[0].value=debug,envFrom[0].secretRef.name=more"]
    check_pod(run(helm, "template", "release", chart, *options, *strimzi, *variables))
    secured = ["--set=http.tls=true,serviceMonitor.tlsConfig.serverName=a.example", '--set=settings=alerts.cluster = "eu"']
    monitor = run(helm, "template", "release", chart, *options, *everything, *secured)
    assert "serverName: a.example" in monitor and 'replacement: "eu"' in monitor, monitor
    for more in ([], strimzi + variables, zones, everything):
        manifests = work / "manifests.yaml"
        manifests.write_text(run(helm, "template", "release", chart, *options, *more))
        # These rules keep a pod from starting on machines that lack a label.
        needs_labels = re.search("DoNotSchedule|requiredDuringScheduling|nodeSelector", manifests.read_text())
        assert bool(needs_labels) == (more is zones), f"only requireZones must need labels, but {more} gives {needs_labels}"
        # The objects of the Prometheus Operator have no schema there.
        if more is not everything:
            run(TOOLS / "python/bin/kubernetes-validate", "--strict", manifests)
    say("the Helm chart is valid, and needs zone labels only with requireZones")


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


def is_installed(package: str) -> bool:
    return "ok installed" in subprocess.run(["dpkg", "--status", package], capture_output=True, text=True).stdout


def main() -> None:
    missing = [package for package in DEBIAN_PACKAGES if not is_installed(package)]
    if missing:
        say(f"installing {', '.join(missing)}")
        run("apt-get", "update", "-qq")
        run("apt-get", "install", "-qq", "-y", "--no-install-recommends", *missing)
    with tempfile.TemporaryDirectory(prefix="tanist-dist-") as folder:
        work = Path(folder)
        check_archive(work)
        program = next(work.glob("tanist-*/tanist"))
        check_image(work, program)
        check_rolling_restart(work, program)
        check_chart(work)
        check_debian_package(work)


main()
