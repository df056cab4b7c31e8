"""Uses the web pages of `tanist demo --browser` in Chromium, as visitors do.

usage: page.py DEMO_ADDRESS NODE_ADDRESS FOLDER [--soak]

FOLDER gets a screenshot of each page. --soak adds the steps that wait long for Kafka.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, expect, sync_playwright

DEMO, NODE, FOLDER = sys.argv[1], sys.argv[2], Path(sys.argv[3])

PAGES = {
    "what-if": f"{NODE}/whatif?what=rack:a,b3",
    "demo": DEMO,
    "cluster": f"{NODE}/",
    "alerts": f"{NODE}/alerts",
    "incident": f"{NODE}/incidents",
    "changes": f"{NODE}/changes",
    "chat": f"{NODE}/chat",
    "broker": f"{NODE}/brokers/b3",
    "topic": f"{NODE}/topics/orders",
    "topics": f"{NODE}/topics",
    "partitions": f"{NODE}/partitions?search=ord",
    "groups": f"{NODE}/groups",
    "group": f"{NODE}/groups?name=reports",
    "audit": f"{NODE}/audit",
    "settings": f"{NODE}/settings",
}

# Width of the window and colours. 320 px is the narrowest phone.
VIEWS = [(1440, "light"), (390, "dark"), (320, "light")]

# A slow machine runs the simulation more slowly.
PATIENCE_S = 90

problems: list[str] = []


def open_page(browser: Browser, address: str, width: int = 1440, scheme: str = "light", **options) -> Page:
    """Opens a page that reports each error, and each request to another host."""
    page = browser.new_page(viewport={"width": width, "height": 900}, color_scheme=scheme, **options)
    page.set_default_timeout(PATIENCE_S * 1000)
    hosts = (DEMO, NODE)
    page.on("request", lambda request: request.url.startswith(hosts) or problems.append(f"{address} loads {request.url}"))
    page.on("pageerror", lambda error: problems.append(f"{address}: {error}"))
    page.on("console", lambda line: line.type == "error" and problems.append(f"{address}: {line.text}"))
    page.goto(address)
    return page


def watch_a_failover(browser: Browser) -> None:
    """The first broker dies two seconds after somebody has opened the page."""
    page = open_page(browser, DEMO)
    expect(page.locator("h1")).to_have_text(re.compile("b2 died, and writes were back after"))
    expect(page.locator("#alone .stopped").first).to_be_visible()
    # It starts again by itself, and the measurement stays.
    expect(page.locator("h1")).to_have_text(re.compile("Writes stopped for .* with Tanist, and for"))
    expect(page.get_by_role("button", name="Kill b2")).to_be_visible()
    # After the end of the last change, the page must not seem dead.
    page.wait_for_timeout(7_000)
    expect(page.locator("#notice")).to_be_hidden()
    page.get_by_role("link", name="Open the incident").click()
    expect(page.locator("h1")).to_have_text(re.compile(r"b2 has crashed, and b\d.* took over"))
    expect(page.locator("#answers")).to_contain_text(re.compile(r"from b2.*acks=all: none.*Writes stopped for \d"))
    page.get_by_role("link", name="Report").click()
    expect(page.locator("body")).to_contain_text("## Failover")
    if "no incident inc-999" not in page.request.get(f"{NODE}/incidents/inc-999").text():
        problems.append("the page of an unknown incident does not say that it is unknown")
    page.close()


def check_and_save(page: Page, name: str, width: int, scheme: str) -> None:
    page.wait_for_load_state("load")
    if page.evaluate("document.documentElement.scrollWidth > innerWidth"):
        problems.append(f"{name} scrolls sideways at {width} px")
    if width != 320:
        page.screenshot(path=FOLDER / f"{name}-{width}-{scheme}.png", full_page=True)
        found = Axe().run(page, options={"resultTypes": ["violations"]}).response["violations"]
        problems.extend(
            f"{name} at {width} px, {scheme}: {one['help']}: {one['nodes'][0]['html'][:160]}" for one in found
        )


def check_each_page(browser: Browser) -> None:
    """No page has problems of accessibility, scrolls sideways, or looks broken to the script."""
    for name, address in PAGES.items():
        for width, scheme in VIEWS:
            page = open_page(browser, address, width, scheme)
            check_and_save(page, name, width, scheme)
            page.close()


def ask_what_if_a_rack_burns_down(browser: Browser) -> None:
    page = open_page(browser, f"{NODE}/")
    page.locator(".rack", has_text="Rack b").locator("header").get_by_role("link", name="What if?").click()
    expect(page.locator("h1")).to_contain_text("If rack b fails now, running applications wait about")
    expect(page.locator("h1")).to_contain_text("but no topic stops for good.")
    page.get_by_label("What if").select_option(label="b1")
    page.get_by_label("How it fails").select_option(label="has a disk that hangs")
    page.get_by_role("button", name="Show").click()
    expect(page.locator("#comparison")).to_contain_text("until repaired")
    page.get_by_role("link", name="Compare all single failures").click()
    page.locator("#failures").get_by_role("link", name="rack a").click()
    expect(page.locator("h1")).to_contain_text("If rack a has a disk that hangs")
    page.close()


def pause_with_the_keyboard(browser: Browser) -> None:
    page = open_page(browser, f"{NODE}/")
    page.keyboard.press("Tab")
    expect(page.locator(".skip")).to_be_focused()
    page.get_by_role("button", name="Pause").focus()
    page.keyboard.press("Enter")
    page.keyboard.press("Tab")
    page.keyboard.type("a test of the page")
    page.keyboard.press("Enter")
    resume = page.locator("#answers").get_by_role("button", name="Resume Tanist")
    expect(page.locator(".trio")).to_contain_text("paused")
    settings = open_page(browser, f"{NODE}/settings")
    expect(settings.locator("h1")).to_have_text("Tanist is paused.")
    settings.close()
    resume.focus()
    page.keyboard.press("Enter")
    expect(page.locator(".trio")).to_contain_text("auto")
    page.close()


def change_a_topic_without_script(browser: Browser) -> None:
    page = open_page(browser, f"{NODE}/topics/orders", java_script_enabled=False)
    page.get_by_label("Replicas", exact=True).fill("2")
    page.locator("#change .change", has_text="Replicas").get_by_role("button").click()
    expect(page.locator("body")).to_contain_text("Nothing has been sent yet")
    expect(page.get_by_text("Set the replicas of topic orders to 2")).to_have_count(1)
    page.get_by_role("button", name="Approve and start").click()
    ended = page.locator("#ended", has_text="Set the replicas of topic orders to 2")
    for _ in range(2 * PATIENCE_S):  # nothing refreshes the page
        if ended.count():
            break
        page.wait_for_timeout(500)
        page.reload()
    expect(ended).to_be_visible()
    page.close()


def follow_advice_and_numbers(browser: Browser) -> None:
    """With two replicas, the topic has none to spare."""
    page = open_page(browser, f"{NODE}/")
    page.locator("#partitions dt", has_text="At min ISR").locator("+ dd a").click()
    expect(page.locator("h1")).to_have_text("6 partitions are at min ISR.")
    page.get_by_label("Topic or partition").fill("ORD-4")
    page.keyboard.press("Enter")
    expect(page.locator("#partitions tbody th")).to_have_text([re.compile("orders-4")])
    page.goto(f"{NODE}/alerts")
    page.locator("#risks").get_by_role("button", name="Set the replicas of topic orders to 3").click()
    expect(page.get_by_role("button", name="Approve and start")).to_be_visible()
    page.get_by_role("link", name="Back").click()
    expect(page).to_have_url(f"{NODE}/alerts")
    page.goto(f"{NODE}/topics/orders")
    page.get_by_label("Replicas", exact=True).fill("9")
    page.keyboard.press("Enter")
    page.get_by_role("button", name="Try again").click()
    expect(page.locator("#verdict")).to_contain_text("orders needs 9 brokers")
    page.get_by_role("button", name="Set the replicas of topic orders to 4").click()
    expect(page.locator("h1")).to_have_text("Set the replicas of topic orders to 4.")
    page.close()


def search_the_audit_log(browser: Browser) -> None:
    page = open_page(browser, f"{NODE}/")
    page.locator("#top").get_by_role("link", name="Audit log").click()
    with page.expect_download() as download:
        page.get_by_role("link", name="Export all").click()
    verify = [sys.executable, Path(__file__).with_name("verify_audit.py"), download.value.path()]
    subprocess.run(verify, check=True, stdout=subprocess.DEVNULL)
    everything = page.locator("#records .record").count()
    page.get_by_label("Broker, incident or change").fill("b2")
    page.get_by_role("button", name="Search").click()
    expect(page.locator("h1")).to_have_text("This is what Tanist recorded about b2.")
    if not 0 < page.locator("#records .record").count() < everything:
        problems.append("the search for b2 finds nothing or everything")
    with page.expect_download() as download:
        page.get_by_role("link", name="Save as CSV").click()
    rows = Path(download.value.path()).read_text()
    if '"opened"' not in rows or '"initialized"' in rows:
        problems.append("the CSV file does not match the search for b2")
    day, time = re.search(r'(\d{4}-\d\d-\d\d)T([\d:]{8})[^\n]*"opened"', rows).groups()
    for on, finds in [("2020-01-01", False), (day, True)]:
        page.get_by_label("Day (UTC)").fill(on)
        page.get_by_label("From (UTC)").fill(f"{time} UTC")
        page.get_by_label("Until (UTC)").fill("23:59:59")
        page.keyboard.press("Enter")
        expect(page.locator("h1")).to_have_text("This is what Tanist recorded about b2." if finds else "There are no such records.")
    page.get_by_label("Day (UTC)").fill("")
    page.get_by_label("From (UTC)").fill("soon")
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_have_text(re.compile('"soon" is not a time'))
    page.close()


def ask_in_the_chat(browser: Browser) -> None:
    page = open_page(browser, f"{NODE}/chat")
    page.get_by_label("Question or request").fill("who leads orders-0?")
    page.keyboard.press("Enter")
    expect(page.locator("#talk")).to_contain_text("orders-0")
    page.get_by_label("Question or request").fill("can I restart broker 1?")
    page.keyboard.press("Enter")
    expect(page.locator("#talk .answer")).to_have_count(2)

    # The forms return to the address of the answer. Each load of it must count as a new page, also after a live update.
    for reason in ("once", "twice"):
        page.get_by_role("button", name="Pause", exact=True).click()
        page.locator("#pause").get_by_role("textbox").fill(reason)
        page.keyboard.press("Enter")
        expect(page.locator(".trio")).to_contain_text("paused")
        clock = page.locator(".trio time")
        expect(clock).not_to_have_text(clock.inner_text())
        page.locator("#top").get_by_role("button", name="Resume").click()
        expect(page.locator(".trio")).to_contain_text("auto")
    page.close()


def example_only_fills_the_input(browser: Browser) -> None:
    page = open_page(browser, f"{NODE}/chat")
    page.get_by_role("link", name="keep orders for 30 days").click()
    expect(page.get_by_label("Question or request")).to_have_value("keep orders for 30 days")
    page.goto(f"{NODE}/changes")
    expect(page.locator("main")).not_to_contain_text("retention.ms")
    page.close()


def send_forms_twice(browser: Browser) -> None:
    """Without the script, both halves of a double click reach the node. The long name must fit on a phone."""
    topic = "shipments_of_the_northern_warehouses_with_all_their_returns_v2"
    page = open_page(browser, f"{NODE}/chat", java_script_enabled=False)
    page.get_by_label("Question or request").fill(f"create a topic named {topic} with 3 partitions")
    page.keyboard.press("Enter")
    expect(page.locator("#talk")).to_contain_text("chg-")
    change = page.locator("#talk a", has_text="chg-").first.inner_text()
    page.reload()
    expect(page.locator("#talk a", has_text="chg-").first).to_have_text(change)

    changes = open_page(browser, f"{NODE}/changes", 320)
    waiting = changes.locator(f"#waiting #{change}")
    ended = changes.locator(f"#ended #{change}")
    expect(waiting.or_(ended)).to_be_visible()
    if waiting.count():
        waiting.get_by_role("button", name="Approve").click()
    expect(ended).to_contain_text("is done")

    phone = open_page(browser, f"{NODE}/topics/{topic}", 320)
    expect(phone.locator("h1")).to_contain_text(f"{topic} accepts writes")
    expect(phone.locator(".trio").get_by_text("nodes")).to_be_visible()
    check_and_save(phone, "long-topic", 320, "light")
    phone.close()

    page.goto(f"{NODE}/topics/{topic}")
    page.get_by_label("Replicas", exact=True).fill("2")
    page.keyboard.press("Enter")
    with page.expect_request(lambda request: "propose" in (request.post_data or "")) as sent:
        page.get_by_role("button", name="Approve and start").click()
    page.wait_for_url(re.compile("/changes#chg-"))
    again = page.request.fetch(sent.value, headers={**sent.value.headers, "origin": NODE}, max_redirects=0)
    if not page.url.endswith(again.headers.get("location", "no redirect")):
        problems.append(f"the second click does not lead to the change: {again.status} {again.headers}")
    lowered = changes.locator("#ended tr", has_text=f"Set the replicas of topic {topic} to 2")
    expect(lowered).to_contain_text("is done")
    expect(changes.locator("main").get_by_text(f"Set the replicas of topic {topic} to 2")).to_have_count(1)
    check_and_save(changes, "long-change", 320, "light")

    lowered.get_by_role("button", name="Undo").click()
    expect(changes.locator("main")).to_contain_text("Nothing has been sent yet")
    changes.get_by_role("button", name=re.compile("[Ss]tart")).click()
    expect(changes.locator("#ended tr", has_text="Undo chg-")).to_contain_text("is done")
    expect(lowered.get_by_role("button", name="Undo")).to_have_count(0)
    changes.close()
    page.close()


def lose_the_session(browser: Browser) -> None:
    admin = open_page(browser, f"{NODE}/settings")
    admin.get_by_label("Name", exact=True).fill("olga")
    admin.locator("#people > form").get_by_label("Role").select_option("operator")
    admin.get_by_role("button", name="Add").click()
    admin.get_by_role("button", name="Create for olga").dblclick()
    token = admin.locator("#token code").first.inner_text()
    admin.reload()
    expect(admin.locator("h1")).to_have_text("The new token of olga was created.")

    # The header makes the node ask for a sign-in. `open_page` is not used, because it would report the expected HTTP 401.
    page = browser.new_page(extra_http_headers={"X-Forwarded-For": "192.0.2.1"})
    page.goto(f"{NODE}/alerts")
    page.get_by_label("Token").fill(token)
    page.keyboard.press("Enter")
    expect(page).to_have_url(f"{NODE}/alerts")

    admin.goto(f"{NODE}/settings")
    admin.get_by_role("button", name="Revoke for olga").click()
    expect(page.locator("#notice").get_by_text("Your session has ended.")).to_be_visible()
    page.get_by_role("button", name="Pause", exact=True).click()
    page.get_by_label("Reason, for the audit log").first.fill("too late")
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_have_text("Tanist did nothing.")
    expect(page.get_by_role("link", name="Sign in again")).to_have_attribute("href", "/sign-in?next=%2Falerts")

    # On the node's own machine, the same browser may still read.
    page.context.set_extra_http_headers({})
    page.goto(f"{NODE}/alerts")
    expect(page.locator("#top").get_by_role("link", name="Your session has ended")).to_be_visible()
    page.close()
    admin.close()


def decide_about_one_plan(browser: Browser) -> None:
    """b1 and b4 share a rack, so one plan replaces both."""
    page = open_page(browser, f"{NODE}/settings")
    page.get_by_role("radio", name="Approve").check()
    page.locator("#mode").get_by_label("Reason, for the audit log").fill("a test of the page")
    page.get_by_role("button", name="Change the mode").click()
    expect(page.locator(".trio")).to_contain_text("mode approve")
    page.goto(f"{NODE}/settings")
    expect(page.locator("#files")).to_contain_text("but changed to approve")
    page.goto(f"{NODE}/")

    demo = open_page(browser, DEMO)
    demo.locator("#faults").get_by_role("button", name="Client cut b1").click()
    form = page.locator("form", has_text="Approve the failover of b1")
    form.get_by_role("textbox").fill("only b1")
    demo.locator("#faults").get_by_role("button", name="Client cut b4").click()
    expect(page.locator("#unsent")).to_contain_text(re.compile("“Approve the failover of b1” is gone.*only b1"))
    expect(page.get_by_role("button", name="Approve")).to_have_text(["Approve the failover of b1 and b4"])
    expect(form.get_by_role("textbox")).to_have_value("")
    check_and_save(page, "joint-plan", 1440, "light")

    form.get_by_role("textbox").fill("both of them")
    demo.locator("#faults").get_by_role("button", name="Repair b1").click()
    expect(page.locator("#unsent")).to_contain_text(re.compile("“Approve the failover of b1 and b4” is gone.*both of them"))
    expect(page.get_by_role("button", name="Approve")).to_have_text(["Approve the failover of b4"])
    expect(page.locator("form", has_text="Approve the failover of b4").get_by_role("textbox")).to_have_value("")
    demo.locator("#faults").get_by_role("button", name="Client cut b1").click()

    incident = open_page(browser, f"{NODE}/brokers/b4", 390)
    incident.locator("#answers").get_by_role("link", name="Open inc-").click()
    expect(incident.locator("h1")).to_contain_text("b4, and Tanist asked for an approval")
    check_and_save(incident, "joint-incident", 390, "light")
    page.locator("form", has_text="Reject the failover of b1 and b4").get_by_role("textbox").fill("not now")
    page.keyboard.press("Enter")
    expect(incident.locator("h1")).to_contain_text("rejected Tanist's plan")
    for opened in (incident, demo, page):
        opened.close()


def approve_a_joint_plan(browser: Browser) -> None:
    """The rejection holds only for its fault, so b1 and b4 are repaired and fail again."""
    demo = open_page(browser, DEMO)
    page = open_page(browser, f"{NODE}/")
    for broker in ("b1", "b4"):
        demo.locator("#faults").get_by_role("button", name=f"Repair {broker}").click()
    expect(page.locator("h1")).to_have_text(re.compile("partitions are served"))
    for broker in ("b1", "b4"):
        demo.locator("#faults").get_by_role("button", name=f"Client cut {broker}").click()
    page.locator("form", has_text="Approve the failover of b1 and b4").get_by_role("textbox").fill("go ahead")
    page.keyboard.press("Enter")
    expect(page.get_by_role("button", name="Approve")).to_have_count(0)

    for broker in ("b1", "b4"):
        page.goto(f"{NODE}/brokers/{broker}")
        page.locator("#answers").get_by_role("link", name="Open inc-").click()
        expect(page.locator("h1")).to_contain_text("took over")
        expect(page.locator("#verdict")).to_contain_text(re.compile("approved Tanist's plan.*go ahead"))
    page.close()
    demo.close()


def tell_two_failures_apart(browser: Browser) -> None:
    """b4 is repaired, and crashes before its failback."""
    demo = open_page(browser, DEMO)
    page = open_page(browser, f"{NODE}/brokers/b4")
    incident = page.locator("#answers").get_by_role("link", name="Open inc-").inner_text().split()[-1]
    demo.locator("#faults").get_by_role("button", name="Repair b4").click()
    expect(page.locator("#answers")).to_contain_text("returns the leadership to b4")
    demo.locator("#faults").get_by_role("button", name="Kill b4").click()

    page.goto(f"{NODE}/incidents/{incident}")
    rows = page.locator("#earlier").get_by_role("link", name=incident, exact=True)
    expect(rows).to_have_count(2)
    for row, headline in [(rows.last, "Clients cannot connect to b4"), (rows.first, "b4 has crashed")]:
        row.click()
        expect(page.locator("h1")).to_contain_text(headline)
    page.close()
    demo.close()


def lose_the_majority(browser: Browser) -> None:
    """An open page follows without a reload, and keeps what a reader has opened."""
    cluster = open_page(browser, f"{NODE}/")
    cluster.locator("#b1 summary").click()
    demo = open_page(browser, DEMO)
    for node in ("n2", "n3"):
        demo.get_by_role("row", name=node).get_by_role("button", name=f"Crash {node}").click()
    expect(cluster.locator("h1")).to_have_text(re.compile("cannot (act|reach)"))
    expect(cluster.locator("#b1")).to_have_attribute("open", "")
    cluster.screenshot(path=FOLDER / "no-majority.png", full_page=True)
    for node in ("n2", "n3"):
        demo.get_by_role("row", name=node).get_by_role("button", name=f"Start {node}").click()
    expect(cluster.locator("h1")).to_have_text(re.compile("partitions are served"))
    cluster.close()
    demo.close()


def lose_the_last_replica(browser: Browser) -> str:
    """Kills both replicas of orders-0, and starts the one that died first. Returns its name."""
    page = open_page(browser, PAGES["partitions"])
    row = page.locator("#partition-orders-0")
    leader = row.locator("b.tile").text_content().split()[0]
    follower = row.locator(".replica a").text_content()

    demo = open_page(browser, DEMO)
    for button, broker, state in [("Kill", follower, "fenced"), ("Kill", leader, "fenced"), ("Start", follower, "active")]:
        demo.locator("#faults").get_by_role("button", name=f"{button} {broker}").click()
        page.goto(f"{NODE}/brokers/{broker}")
        expect(page.locator("#verdict")).to_contain_text(f"For Kafka, it is {state}")
    demo.close()
    page.close()
    return follower


def open_the_recovery_plan(page: Page) -> None:
    """Tanist refuses until it has read the replica of the broker that has just started."""
    for _ in range(PATIENCE_S):
        with page.expect_navigation():
            page.locator("#partitions").get_by_role("button", name="Recover all partitions without a leader").click()
        if page.locator("#plan").count():
            return
        refusal = page.locator("#verdict").inner_text()
        page.wait_for_timeout(1_000)
        page.goto(PAGES["partitions"])
    sys.exit(f"the recovery is still refused: {refusal}")


def recover_partitions(browser: Browser) -> None:
    survivor = lose_the_last_replica(browser)
    for width, scheme in VIEWS:
        page = open_page(browser, PAGES["partitions"], width, scheme)
        expect(page.locator("#partition-orders-0")).to_contain_text("no leader")
        check_and_save(page, "no-leader", width, scheme)
        open_the_recovery_plan(page)
        expect(page.locator("#verdict")).to_contain_text("Nothing has been sent yet")
        expect(page.locator("#plan")).to_contain_text(f"(an unclean election): {survivor} for")
        check_and_save(page, "recovery-plan", width, scheme)
        page.close()

    page = open_page(browser, PAGES["partitions"])
    open_the_recovery_plan(page)
    page.get_by_role("button", name="Approve and recover (cannot be undone)").click()
    ended = page.locator("#ended tr", has_text="Recover all partitions")
    expect(ended).to_contain_text("is done")
    expect(ended.get_by_role("button", name="Undo")).to_have_count(0)
    check_and_save(page, "recovered", 1440, "light")

    page.goto(PAGES["partitions"])
    expect(page.locator("#partition-orders-0 b.tile")).to_have_text(f"{survivor} leads")
    expect(page.get_by_role("button", name="Recover")).to_have_count(0)
    page.close()


def main() -> None:
    expect.set_options(timeout=PATIENCE_S * 1000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--no-sandbox"])
        watch_a_failover(browser)
        check_each_page(browser)
        ask_what_if_a_rack_burns_down(browser)
        pause_with_the_keyboard(browser)
        change_a_topic_without_script(browser)
        follow_advice_and_numbers(browser)
        search_the_audit_log(browser)
        ask_in_the_chat(browser)
        example_only_fills_the_input(browser)
        send_forms_twice(browser)
        lose_the_session(browser)
        lose_the_majority(browser)
        # Both leave failed brokers behind.
        if "--soak" in sys.argv:
            recover_partitions(browser)
        else:
            decide_about_one_plan(browser)
            approve_a_joint_plan(browser)
            tell_two_failures_apart(browser)
        browser.close()
    if problems:
        sys.exit("\n".join(dict.fromkeys(problems)))


main()
