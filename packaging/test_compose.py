#!/usr/bin/python3
"""Runs the services of compose.yaml without a container engine, and kills a broker: test_compose.py PROGRAM

Commands, variables, settings, volumes and the order of the services come from compose.yaml. Each service gets its own
network and mount namespace. Tanist runs in the files of its image. Kafka's jars and this machine's socat replace the
other two images. The script needs root, Java, Maven, iproute2, socat and python3-yaml, which `make dist-test` installs.
"""

import ctypes
import graphlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml

from testing import PACKAGING, TOOLS, dockerfile_settings, fetch, run, say, wait_for

COMPOSE = yaml.safe_load((PACKAGING / "compose.yaml").read_text())
KAFKA_VERSION = COMPOSE["x-kafka"]["image"].split(":")[1]
KAFKA_JARS = TOOLS / f"kafka-{KAFKA_VERSION}/libs"
KAFKA_TOOLS = {
    "/opt/kafka/bin/kafka-topics.sh": "org.apache.kafka.tools.TopicCommand",
    "/opt/kafka/bin/kafka-producer-perf-test.sh": "org.apache.kafka.tools.ProducerPerformance",
}
KNOWN_KEYS = {
    "build", "command", "configs", "depends_on", "environment", "healthcheck",
    "image", "network_mode", "ports", "pull_policy", "stop_signal", "volumes",
}
SUBNET = "192.0.2"
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000


def download_kafka() -> None:
    """Gets the broker and Kafka's command-line tools. The lab's copy of Kafka lacks their libraries."""
    if KAFKA_JARS.exists():
        return
    say(f"downloading Kafka {KAFKA_VERSION} and its tools")
    dependencies = "".join(
        f"<dependency><groupId>org.apache.kafka</groupId><artifactId>{name}</artifactId>"
        f"<version>{KAFKA_VERSION}</version></dependency>"
        for name in ("kafka_2.13", "kafka-tools")
    )
    folder = KAFKA_JARS.parent
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "pom.xml").write_text(
        "<project><modelVersion>4.0.0</modelVersion><groupId>tanist</groupId><artifactId>compose</artifactId>"
        f"<version>1</version><dependencies>{dependencies}</dependencies></project>"
    )
    run("mvn", "--batch-mode", "--quiet", "dependency:copy-dependencies", "-DoutputDirectory=partial", cwd=folder)
    (folder / "partial").rename(KAFKA_JARS)


class Network:
    """A bridge with host names. It moves this script into new namespaces, so the machine's network stays as it is."""

    def __init__(self, work: Path) -> None:
        if ctypes.CDLL(None).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
            sys.exit("cannot create namespaces: run this test as root, outside of a container")
        run("mount", "--make-rprivate", "/")
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        run("ip", "link", "add", "name", "compose", "up", "type", "bridge")
        run("ip", "address", "add", f"{SUBNET}.1/24", "dev", "compose")
        self.addresses = {name: f"{SUBNET}.{number}" for number, name in enumerate(COMPOSE["services"], 2)}
        self.hosts = work / "hosts"
        self.hosts.write_text(f"127.0.0.1 localhost {os.uname().nodename}\n")

    def connect(self, name: str) -> None:
        run("ip", "netns", "add", name)
        run("ip", "link", "add", "name", name, "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", "dev", name, "master", "compose", "up")
        run("ip", "-n", name, "address", "add", f"{self.addresses[name]}/24", "dev", "eth0")
        for interface in ("lo", "eth0"):
            run("ip", "-n", name, "link", "set", interface, "up")
        with self.hosts.open("a") as hosts:
            hosts.write(f"{self.addresses[name]} {name}\n")

    def disconnect(self, name: str) -> None:
        """Removes the address and the host name, as Docker does when a container ends."""
        # Comment the line out in place, so that a service never reads an empty file.
        with self.hosts.open("r+b") as hosts:
            hosts.seek(hosts.read().index(f"{self.addresses[name]} {name}\n".encode()))
            hosts.write(b"#")
        run("ip", "link", "delete", "dev", name)
        run("ip", "netns", "delete", name)


class Service:
    """One service of the compose file."""

    def __init__(self, name: str, work: Path, network: Network) -> None:
        self.name = name
        self.work = work
        self.network = network
        self.spec = COMPOSE["services"][name]
        assert set(self.spec) <= KNOWN_KEYS, f"teach this test the keys {set(self.spec) - KNOWN_KEYS} of {name}"

        self.image = self.spec["image"].split(":")[0]
        self.namespace = self.spec.get("network_mode", name).removeprefix("service:")
        self.needs = dict(self.spec.get("depends_on", {}))
        if self.namespace != name:
            self.needs.setdefault(self.namespace, {"condition": "service_started"})
        self.folder = work / name
        self.log = work / f"{name}.log"
        self.process = None
        if self.image == "tanist":
            run("cp", "--archive", "--link", work / "image", self.folder)
            (self.folder / "etc/hosts").touch()
            for config in self.spec["configs"]:
                Path(f"{self.folder}{config['target']}").write_text(COMPOSE["configs"][config["source"]]["content"])
        else:
            self.folder.mkdir()

    def inside(self, *command: object) -> list[str]:
        """Returns a command line that runs the command with the network, files and variables of this service."""
        variables = [f"{key}={value}" for key, value in self.spec.get("environment", {}).items()]
        if self.image == "tanist":
            image = dockerfile_settings()
            root = self.folder
            steps = []
            enter = [*image["Env"], *variables, shutil.which("chroot"), f"--userspec={image['User']}", root]
        else:
            root = ""
            # Kafka's volume needs a mount point, which must not stay on this machine.
            steps = [["mount", "-t", "tmpfs", "tmpfs", "/var/lib"]]
            enter = [f"PATH={os.environ['PATH']}", *variables]

        steps.append(["mount", "--bind", self.network.hosts, f"{root}/etc/hosts"])
        for entry in self.spec.get("volumes", []):
            name, target, *options = entry.split(":")
            volume = self.work / f"volume-{name}"
            steps.append(["mkdir", "-p", f"{root}{target}"])
            if not volume.exists():
                steps.append(["cp", "--archive", f"{root}{target}", volume])
            steps.append(["mount", "-o", ",".join(["bind", *options]), volume, f"{root}{target}"])
        steps.append(["exec", "env", "-i", *enter, *command])

        script = " && ".join(shlex.join(map(str, step)) for step in steps)
        return ["ip", "netns", "exec", self.namespace, "sh", "-c", script]

    def prepare_kafka(self, arguments: list[str]) -> list:
        """Does the work of the scripts in Kafka's image, and returns the command that they would run."""
        heap = self.spec.get("environment", {}).get("KAFKA_HEAP_OPTS", "-Xmx256m")
        java = ["java", *heap.split(), "-XX:TieredStopAtLevel=1", "-cp", f"{KAFKA_JARS}/*"]
        if arguments:
            tool = KAFKA_TOOLS.get(arguments[0])
            return [*java, tool, *arguments[1:]] if tool else arguments

        settings = self.folder / "server.properties"
        if not settings.exists():
            # The image uses this class to turn the variables into settings, and to format the volume.
            defaults = self.folder / "defaults"
            defaults.mkdir()
            folders = ["--default-configs-dir", defaults, "--mounted-configs-dir", defaults]
            folders += ["--final-configs-dir", self.folder]
            run(*self.inside(*java, "kafka.docker.KafkaDockerWrapper", "setup", *folders))
        return [*java, "kafka.Kafka", settings]

    def start(self) -> None:
        if self.namespace == self.name:
            self.network.connect(self.name)

        arguments = shlex.split(self.spec.get("command", ""))
        if self.image == "apache/kafka":
            command = self.prepare_kafka(arguments)
        else:
            entrypoints = {"tanist": dockerfile_settings()["Entrypoint"], "alpine/socat": ["socat"]}
            command = entrypoints[self.image] + arguments
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.inside(*command), stdout=log, stderr=log, cwd=self.folder)

    def kill(self) -> None:
        if self.process is None:
            return
        self.process.kill()
        self.process.wait()
        self.process = None
        if self.namespace == self.name:
            self.network.disconnect(self.name)

    def execute(self, *command: str) -> subprocess.CompletedProcess:
        return subprocess.run(self.inside(*command), capture_output=True, text=True)

    def meets(self, condition: str) -> bool:
        """Returns whether a condition of `depends_on` holds."""
        status = self.process.poll()
        assert not status, f"{self.name} has ended with status {status}"
        if condition == "service_healthy":
            return self.execute(*self.spec["healthcheck"]["test"][1:]).returncode == 0
        return condition == "service_started" or status == 0


def start_all(services: dict[str, Service]) -> None:
    needs = {name: service.needs for name, service in services.items()}
    for name in graphlib.TopologicalSorter(needs).static_order():
        for other, need in needs[name].items():
            wait_for(f"{need['condition']} of {other}", lambda: services[other].meets(need["condition"]))
        services[name].start()


def check_page(services: dict[str, Service]) -> None:
    [(service, published)] = [(each, port) for each in services.values() for port in each.spec.get("ports", [])]
    assert published.startswith("127.0.0.1:"), f"other machines can reach {published}"

    _, host_port, port = published.split(":")
    server = f"{service.network.addresses[service.name]}:{port}"
    wait_for("a page with the brokers", lambda: "/brokers/b3" in fetch(server, "/", Host=f"localhost:{host_port}")[1])
    assert fetch(server, "/api/v1/status", Host="example.com")[0] == 401, "other web sites can read the page"
    say("the page of the compose file answers at the target of its published port")


def check_failover(services: dict[str, Service]) -> None:
    def tanist(*arguments: str) -> str:
        return services["tanist-1"].execute("tanist", *arguments).stdout

    def led_by_b2() -> int:
        brokers = json.loads(tanist("status", "-o", "json"))["status"]["brokers"]
        return sum(broker["partitions_led"] for broker in brokers if broker["id"] == 2)

    def producer_reports() -> list[str]:
        return re.findall(r".* records sent.*", services["producer"].log.read_text())

    wait_for("steady writes", lambda: len(producer_reports()) >= 4)
    wait_for("contact with all brokers", lambda: tanist("status").count("all nodes") == 3)
    assert led_by_b2() > 0, "b2 leads no partition, so it needs no failover"

    reports_before = len(producer_reports())
    services["kafka-2"].kill()
    wait_for("the failover", lambda: led_by_b2() == 0)
    wait_for("writes without b2", lambda: len(producer_reports()) >= reports_before + 3)
    print(tanist("why", "b2"), flush=True)
    # Kafka alone also moves the leaders after 9 s, so only the audit log shows that Tanist did it.
    bodies = [json.loads(line)["record"]["body"] for line in tanist("audit", "export").splitlines()[1:]]
    outcomes = [body["outcome"]["status"] for body in bodies if "outcome" in body]
    assert "done" in outcomes, f"Tanist has completed no failover: {outcomes}"

    services["kafka-2"].start()
    wait_for("the failback", lambda: led_by_b2() > 0)
    assert json.loads(tanist("audit", "verify", "-o", "json"))["verified"]["faults"] == []
    say("the trio of the compose file replaces a killed leader, and gives its partitions back")


def main() -> None:
    [program] = sys.argv[1:]
    os.umask(0o022)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    download_kafka()
    with tempfile.TemporaryDirectory(prefix="tanist-compose-") as folder:
        work = Path(folder)
        run(PACKAGING / "image-root.sh", program, work / "image")
        network = Network(work)
        services = {name: Service(name, work, network) for name in COMPOSE["services"]}
        try:
            start_all(services)
            check_page(services)
            check_failover(services)
        except BaseException:
            print(run("tail", "-n", 15, *sorted(work.glob("*.log")), stdin=subprocess.DEVNULL), file=sys.stderr)
            raise
        finally:
            for service in services.values():
                service.kill()


if __name__ == "__main__":
    main()
