"""Uses the pages of two real nodes on one host in one Chromium: two_nodes.py TANIST FOLDER

Each node is a single one, and runs without Kafka.
"""

import contextlib
import re
import secrets
import shutil
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Generator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from playwright.sync_api import Page, expect, sync_playwright

TANIST, FOLDER = sys.argv[1], Path(sys.argv[2])
PATIENCE_S = 60

alerts: list[str] = []


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        alerts.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.send_response(204)
        self.end_headers()


class Node:
    def __init__(self, name: str, webhook: str) -> None:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            port = probe.getsockname()[1]
        folder = FOLDER / name
        folder.mkdir()
        (folder / "url").write_text(webhook)
        (folder / "secret").write_text(secrets.token_hex())

        self.address, self.settings = f"http://localhost:{port}", folder / "tanist.toml"
        self.settings.write_text(f"""node.id = 1
node.cluster = "{name}"
node.data_dir = "{folder}/data"
peers = []
kafka.bootstrap.servers = "127.0.0.1:1"
http.listen = "127.0.0.1:{port}"
http.read_without_login = false
api.socket = "{folder}/socket"
api.roles = {{ olga = "operator" }}
alerts.webhook.url_file = "{folder}/url"
alerts.webhook.secret_file = "{folder}/secret"
""")
        self.ask("node", "init")

    def ask(self, *words: str) -> str:
        """Repeats a command until the node answers it."""
        deadline = time.monotonic() + PATIENCE_S
        command = [TANIST, *words, "--config", self.settings]
        while (ran := subprocess.run(command, capture_output=True, text=True, check=False)).returncode:
            assert time.monotonic() < deadline, ran
            time.sleep(0.1)
        return ran.stdout

    @contextlib.contextmanager
    def running(self) -> Generator[None]:
        with subprocess.Popen([TANIST, "run", "--config", self.settings]) as process:
            try:
                yield
            finally:
                process.terminate()


def sign_in(page: Page, node: Node) -> None:
    token = re.search(r"tanist_\S+", node.ask("people", "token", "olga"))
    assert token
    page.goto(f"{node.address}/settings")
    page.get_by_label("Token").fill(token[0])
    page.keyboard.press("Enter")
    expect(page).to_have_url(f"{node.address}/settings")


def send_one_test_alert(page: Page) -> None:
    """A reload sends the form again."""
    with page.expect_navigation():
        page.get_by_role("button", name="Send a test").click()
    first_answer = page.locator("main").inner_text()
    sent = [alert for alert in alerts if "test" in alert]
    assert sent, first_answer

    page.reload()
    assert page.locator("main").inner_text() == first_answer
    assert [alert for alert in alerts if "test" in alert] == sent


def main() -> None:
    expect.set_options(timeout=PATIENCE_S * 1000)
    webhook = ThreadingHTTPServer(("127.0.0.1", 0), Webhook)
    threading.Thread(target=webhook.serve_forever, daemon=True).start()
    first, second = (Node(name, f"http://127.0.0.1:{webhook.server_port}/") for name in ("first", "second"))

    with first.running(), second.running(), sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--no-sandbox"])
        page = browser.new_page()
        sign_in(page, first)
        sign_in(page, second)

        page.goto(f"{first.address}/settings")
        expect(page).to_have_url(f"{first.address}/settings")
        send_one_test_alert(page)
        browser.close()


if __name__ == "__main__":
    main()
