"""Helpers for test.py."""

import http.client
import json
import re
import subprocess
import sys
import time
from pathlib import Path

PACKAGING = Path(__file__).resolve().parent
TOOLS = Path.home() / ".cache/tanist/packaging"
PATIENCE = 240


def run(*command: object, **options) -> str:
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, **options)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def say(text: str) -> None:
    print(f"dist-test: {text}", flush=True)


def wait_for(what: str, ready) -> None:
    end = time.monotonic() + PATIENCE
    while not ready():
        if end < time.monotonic():
            sys.exit(f"{what} has not happened within {PATIENCE} s")
        time.sleep(0.2)


def fetch(server: str, path: str, **headers: str) -> tuple[int, str]:
    """Returns the status, and the headers with the body. Follows no redirect. Without a response, the status is 0."""
    try:
        connection = http.client.HTTPConnection(server, timeout=5)
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return response.status, f"{response.headers}{response.read().decode()}"
    except OSError:
        return 0, ""


def dockerfile_settings() -> dict:
    """Returns how the Dockerfile starts the program, with the keys of an image's configuration."""
    last_stage = (PACKAGING / "Dockerfile").read_text().split("\nFROM ")[-1]

    def values(instruction: str) -> list[str]:
        return re.findall(rf"^{instruction} (.*)", last_stage, re.MULTILINE)

    return {
        "User": values("USER")[-1],
        "Env": values("ENV"),
        "Entrypoint": json.loads(values("ENTRYPOINT")[-1]),
        "Cmd": json.loads(values("CMD")[-1]),
    }
