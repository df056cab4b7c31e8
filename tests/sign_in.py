"""Signs in to the page of a node at an identity provider: sign_in.py TANIST FOLDER

The node is a single one, and runs without Kafka.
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
    httpx2.put(f"{provider}/users/olga", json={"preferred_username": "olga"}, timeout=60).raise_for_status()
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


def sign_in_as_olga(provider: str, node: str, account: str) -> httpx2.Response:
    """Gives an account the name olga, as its owner could, and signs in with it."""
    httpx2.put(f"{provider}/users/{account}", json={"preferred_username": "olga"}, timeout=60).raise_for_status()
    browser = httpx2.Client(timeout=60)
    begun = browser.get(f"{node}/sign-in/start")
    allowed = httpx2.post(begun.headers["location"], data={"sub": account}, timeout=60)
    return browser.get(allowed.headers["location"])


def name_stays_with_its_account(provider: str, node: str, settings: Path) -> None:
    other = sign_in_as_olga(provider, node, "other")
    assert other.status_code == 403 and "belongs to another account" in other.text, other.text
    assert sign_in_as_olga(provider, node, "olga").is_redirect

    subprocess.run([TANIST, "people", "revoke", "olga", "--config", settings], check=True)
    assert sign_in_as_olga(provider, node, "other").is_redirect
    assert sign_in_as_olga(provider, node, "olga").status_code == 403


def proxy_with_tls_is_known_by_the_public_address(node: str) -> None:
    forwarded = httpx2.get(f"{node}/sign-in/start", headers={"Host": "tanist.example.com"}, timeout=60)
    assert "redirect_uri=https%3A%2F%2Ftanist.example.com%2F" in forwarded.headers["location"], forwarded.headers
    assert forwarded.headers["set-cookie"].endswith("; Secure"), forwarded.headers


def main() -> None:
    ports = [free_port() for _ in range(2)]
    provider, node = f"http://localhost:{ports[0]}", f"http://localhost:{ports[1]}"
    settings, secret = FOLDER / "tanist.toml", FOLDER / "oidc.secret"
    secret.write_text("any\n")
    settings.write_text(f"""node.id = 1
node.cluster = "sign-in"
node.data_dir = "{FOLDER}/data"
peers = []
kafka.bootstrap.servers = "127.0.0.1:1"
http.listen = "127.0.0.1:{ports[1]}"
api.socket = "{FOLDER}/socket"
api.roles = {{ olga = "operator" }}
api.public_url = "https://tanist.example.com"
api.oidc.issuer = "{provider}"
api.oidc.client_id = "tanist"
api.oidc.secret_file = "{secret}"
""")
    subprocess.run([TANIST, "node", "init", "--config", settings], check=True)
    commands = [
        [sys.executable, "-m", "oidc_provider_mock", "--port", str(ports[0])],
        [TANIST, "run", "--config", settings],
    ]
    running = []
    try:
        for command in commands:
            running.append(subprocess.Popen(command))
        wait_for(f"{provider}/.well-known/openid-configuration")
        wait_for(f"{node}/livez")
        sign_in(provider, node)
        proxy_with_tls_is_known_by_the_public_address(node)
        name_stays_with_its_account(provider, node, settings)
    finally:
        for process in running:
            process.terminate()
            process.wait()


main()
