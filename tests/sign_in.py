"""Signs in to the page of a node at an identity provider: sign_in.py TANIST FOLDER

The node runs alone and without Kafka, because signing in needs neither.
"""

import re
import socket
import subprocess
import sys
import time
from pathlib import Path

import httpx2

TANIST, FOLDER = sys.argv[1], Path(sys.argv[2])
PATIENCE = 30


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def wait_for(address: str) -> None:
    end = time.monotonic() + PATIENCE
    while True:
        try:
            httpx2.get(address)
            return
        except httpx2.HTTPError:
            assert time.monotonic() < end, f"{address} does not respond"
            time.sleep(0.1)


def sign_in(provider: str, node: str) -> None:
    """Does what a browser does, and what a person types."""
    browser = httpx2.Client(timeout=60)
    page = browser.get(f"{node}/sign-in?next=/settings").text
    link = re.search(r'href="(/sign-in/start[^"]*)"', page)
    assert link, page
    begun = browser.get(node + link[1])
    assert begun.headers["location"].startswith(provider), begun.headers
    allowed = httpx2.post(begun.headers["location"], data={"sub": "olga"}, timeout=60)
    back = allowed.headers["location"]
    assert back.startswith(f"{node}/sign-in/callback"), back
    other = httpx2.get(back, timeout=60)
    assert "began in another browser" in other.text, "another browser used the code"
    done = browser.get(back)
    assert done.headers.get("location") == "/settings", done.text
    page = browser.get(f"{node}/sign-in").text
    assert "olga" in page and "operator" in page, page
    print("olga has signed in")


def main() -> None:
    ports = [free_port() for _ in range(5)]
    provider, node = f"http://localhost:{ports[3]}", f"http://localhost:{ports[4]}"
    peers = ", ".join(f'{{ id = {id}, address = "127.0.0.1:{port}" }}' for id, port in zip((1, 2, 3), ports))
    settings, secret = FOLDER / "tanist.toml", FOLDER / "oidc.secret"
    certificates = FOLDER / "certificates"
    secret.write_text("any\n")
    create = [TANIST, "node", "certificates", "--for", "localhost,localhost,localhost", "--folder", certificates]
    subprocess.run(create, check=True)
    settings.write_text(f"""node.id = 1
node.cluster = "sign-in"
node.data_dir = "{FOLDER}/data"
node.listen = "127.0.0.1:{ports[0]}"
node.tls.cert = "{certificates}/node-1.crt"
node.tls.key = "{certificates}/node-1.key"
node.tls.ca = "{certificates}/ca.crt"
peers = [{peers}]
kafka.bootstrap.servers = "127.0.0.1:1"
http.listen = "127.0.0.1:{ports[4]}"
api.socket = "{FOLDER}/socket"
api.roles = {{ olga = "operator" }}
api.oidc.issuer = "{provider}"
api.oidc.client_id = "tanist"
api.oidc.secret_file = "{secret}"
api.oidc.name = "sub"
""")
    subprocess.run([TANIST, "node", "init", "--config", settings], check=True)
    commands = [
        [sys.executable, "-m", "oidc_provider_mock", "--port", str(ports[3])],
        [TANIST, "run", "--config", settings],
    ]
    running = []
    try:
        for command in commands:
            running.append(subprocess.Popen(command))
        wait_for(f"{provider}/.well-known/openid-configuration")
        wait_for(f"{node}/livez")
        sign_in(provider, node)
    finally:
        for process in running:
            process.terminate()
            process.wait()


main()
