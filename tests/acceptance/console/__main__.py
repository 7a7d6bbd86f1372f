"""Tests the console in headless Chromium: `python -m acceptance.console MERIDIAN`.

The claims run in order: first on a development cluster, then on a cluster from `meridian init`.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlencode

from harness.alone import alone
from harness.checks import about, claim, equal, eventually, holds, refused, run
from harness.cluster import COMMAND_SECONDS, Cluster, output_of
from harness.importing import import_material
from harness.installed import Installed
from harness.load import connect
from harness.regions import ACCOUNT, AP, EU, REGIONS, US, clients, create, material, primary, replicate

from . import scene
from .browser import ENTER, TAB, Browser

KEYS = int(os.environ.get("MERIDIAN_CONSOLE_KEYS", "1000"))
MARKED_SECONDS = 5
MARKUP = '"><img src=x id=injected onerror=alert(1)></script>'
WITNESS = "eu-north-1"

# What the claims share.
it = SimpleNamespace(secrets=[], orders="alias/orders")


def visit(page: str, selector: str = "main", text: str = "") -> None:
    browser.open(it.console.base + page)
    browser.shows(selector, text)


def every_page() -> None:
    """Opens each page in a narrow window. None may overflow, run users' markup, hold a secret or log anything."""
    question = urlencode({"principal": scene.ALICE, "action": "kms:Decrypt", "key": MARKUP, "context": f"a={MARKUP}"})
    pages = ["", f"region?name={US}", f"move?from={US}", "keys", f"key?id={it.orders}", f"access?{question}"]
    browser.resize(400, 800)
    for page in [*pages, "audit", "drills", "readiness", "search?" + urlencode({"q": MARKUP})]:
        with about(f"the page {page!r}"):
            visit(page)
            eventually("every reading has arrived", lambda: "Asking the Regions" not in browser.texts("main")[0])
            equal(browser.script("return document.documentElement.scrollWidth"), 400, "width")
            equal(browser.texts("#injected"), [], "elements from users' texts")
            source = it.console.request(page).text
            equal([secret for secret in it.secrets if secret in source], [], "secrets")
            equal(browser.log(), [], "the browser's log")
    browser.resize(1280, 860)


def matrix_becomes(query: str, *cells: str) -> None:
    visit(f"keys?{query}")
    eventually(f"the matrix has {cells}", lambda: tuple(browser.texts("tbody td")) == cells)


def fault(name: str, region: str) -> None:
    browser.click(f"#faults-{region} [value={name}]")


def confirm_move() -> None:
    browser.type("#confirm [name=confirm]", US + ENTER)


def primaries() -> list[str]:
    listed = json.loads(it.cluster.run("keys", "list", "--multi-region", "--region", EU, "--output", "json"))
    return [key["primary_region"] for key in listed["keys"]]


@claim
def the_link_of_a_development_cluster_works_once() -> None:
    it.cluster = stack.enter_context(Cluster(BINARY, base=scene.BASE_PORT))
    it.kms, it.console = clients(it.cluster.endpoint), scene.Console.of(it.cluster)
    sign_in = it.console.link.removeprefix(it.console.base)
    equal(it.console.request("sign-in?token=" + "0" * 32).status, 401)
    it.console.sign_in(browser)
    equal(it.console.request(sign_in, Cookie=None).status, 401)
    (cookie,) = browser.cookies()
    equal((cookie["httpOnly"], cookie["sameSite"]), (True, "Strict"))
    equal(it.console.origin + cookie["path"], it.console.base, "other servers on this host do not get the cookie")


@claim
def requests_without_the_cookie_or_from_elsewhere_are_refused() -> None:
    request, kill = it.console.request, {"region": US, "fault": "kill"}
    for page, form in [("", None), ("console.js", None), ("nothing", None), ("fault", kill)]:
        with about(page):
            equal(request(page, form, Cookie=None).status, 401)
            equal(request(page, form, Cookie=it.console.cookie[:-1]).status, 401)
            equal(request(page, form, Host="console.example").status, 421)
            equal(request(page, form, Origin="http://127.0.0.1:1").status, 403)
            equal(request(page, form, Sec_Fetch_Site="same-site").status, 403)
    equal(request("fault", kill, Origin=None).status, 403)
    equal(request("fault", kill | {"region": "x" * 5000}).status, 413)
    equal(request("keys?tag=" + "x" * 17000).status, 414)
    equal(request("drill-report?name=..").status, 404)
    policy = request("").headers["Content-Security-Policy"]
    holds("default-src 'none'" in policy and "unsafe" not in policy, policy)
    equal(it.cluster.run("chaos", "status").count("running"), 3)


@claim
def an_empty_cluster_has_every_page() -> None:
    visit("", "#changes", "Can lose 1 Region")
    browser.shows("#cryptography", "No multi-Region key yet")
    browser.shows("#attention", "Nothing needs attention")
    visit("keys", ".empty", "no key yet")
    every_page()


@claim
def a_key_shows_its_differences_and_markup_stays_text() -> None:
    it.orders = scene.orders(it.kms)
    it.kms[EU].update_key_description(KeyId=it.orders, Description=MARKUP)
    it.kms[EU].tag_resource(KeyId=it.orders, Tags=[{"TagKey": "note", "TagValue": MARKUP}])
    browser.type("#search input", "orders" + ENTER)
    browser.shows("#Tags.differs", f"note = {MARKUP}")
    browser.shows("#Description.differs", MARKUP)
    equal(browser.texts("#Aliases.differs td"), ["alias/orders", "alias/orders", "–"])
    equal(browser.texts("#State.differs, #Grants.differs, #policy .badge, #injected"), [])
    it.kms[AP].disable_key(KeyId=it.orders)
    browser.shows("#State.differs", "Disabled")
    visit("keys?state=Disabled", "tbody tr")
    equal(browser.texts("tbody td"), ["primary", "replica", "disabled"])
    it.kms[AP].enable_key(KeyId=it.orders)
    browser.shows(".empty", "No key matches")


@claim
def a_denied_request_leads_to_the_statement_that_decided() -> None:
    kms, secret = scene.alice(it.cluster)
    key = Path(it.cluster.work.name, "data", "operator-key.pem").read_text().splitlines()[1]
    it.secrets += [secret, key, it.console.cookie.split("=")[1]]
    visit("audit?outcome=denied", ".empty")
    context = {"department": "payroll", "note": MARKUP}
    call = {"KeyId": it.orders, "Plaintext": b"x", "EncryptionContext": context}
    request_id = refused("AccessDeniedException", None, kms.encrypt, **call)["ResponseMetadata"]["RequestId"]
    browser.shows("#records summary", "AccessDenied")
    browser.type("#search input", request_id + ENTER)
    browser.shows(f"#filters [value='{request_id}']")
    browser.click("#records summary")
    equal(len(browser.texts("#records details")), 1)
    browser.click("#records .main")
    browser.shows("#answer", "Denied")
    marked = json.loads("".join(browser.texts("#answer mark")))
    equal(marked, scene.POLICY["Statement"][1])
    browser.shows("#users", "use-keys")


@claim
def aliases_and_role_names_work_wherever_a_key_or_principal_is_asked_for() -> None:
    kms = scene.reader(it.cluster)
    eventually("the role can encrypt", lambda: kms.encrypt(KeyId="alias/orders", Plaintext=b"x"))
    for principal in ("Reader", scene.READER):
        search = ["audit", "search", "--key", "alias/orders", "--principal", principal, "--outcome", "success"]
        records = eventually("a record", lambda search=search: json.loads(it.cluster.run(*search, "--output", "json")))
        equal([record["eventName"] for record in records], ["Encrypt"])
    question = ["--principal", "Reader", "--action", "kms:Decrypt", "--key", "alias/orders"]
    holds("ALLOWED" in it.cluster.run("explain-access", *question), "the role may decrypt")
    visit("access?principal=Reader&action=kms:Decrypt&key=alias/orders", "#answer", "assumed-role/Reader/")
    visit("audit?key=alias/orders&principal=Reader&outcome=success", "#records summary")
    equal(browser.texts("#headings span"), ["Time", "Region", "Operation", "Key", "Principal", "Outcome"])
    equal(browser.texts("summary :is(.key, .principal)"), ["alias/orders", "assumed-role/Reader/job"])
    visit("audit?key=alias/nothing", ".failed", "no Region is known to have alias/nothing")
    code, text = scene.attempt(BINARY, "audit", "tail", "--key", "alias/nothing", "--port", str(it.cluster.base))
    holds(code == 1 and "no Region that answers has alias/nothing" in text, text)


@claim
def search_finds_by_prefix_and_says_when_it_finds_nothing() -> None:
    found = {it.orders[:8]: it.orders, it.orders[4:12]: it.orders, "ord": "alias/orders", "eu-": EU, "rea": "Reader"}
    for text, name in (found | {"ali": "alice"}).items():
        visit(f"search?q={text}")
        equal(browser.texts("#hits a"), [name], text)
    visit(f"search?q={US}", "#impact")
    visit("search?q=nothing", ".empty", "No Region, alias, key, user or role begins with")


@claim
def deleting_a_user_or_role_asks_first() -> None:
    for name in ("bob", "carol", "dora"):
        it.cluster.run("identity", "user", "create", name)
    for kind, name in [("user", "bob"), ("role", "Reader")]:
        for typed, expected in [("no", 1), ("yes", 0)]:
            code, shown = scene.on_terminal(it.cluster, typed, "identity", kind, "delete", name)
            holds(code == expected and f"This deletes the {kind} {name}" in shown, f"{code}: {shown}")
    equal(scene.on_terminal(it.cluster, "no", "identity", "user", "delete", "carol", "--yes")[0], 0)
    equal(scene.attempt(BINARY, "identity", "user", "delete", "dora", "--port", str(it.cluster.base))[0], 2)


@claim
def reloaded_pages_add_no_audit_records() -> None:
    def of_operators() -> int:
        return it.cluster.run("audit", "search", "--principal", "operator", "--output", "json").count("eventName")

    pages = ["", f"region?name={US}", f"move?from={US}", "keys", f"key?id={it.orders}", "access", "audit", "drills"]
    pages.append("readiness")
    # Each forecast is recorded. A new console renews none for 30 s, whatever the earlier claims have opened.
    with scene.started(BINARY, "--port", str(it.cluster.base)) as console:
        console.sign_in(browser)
        eventually(
            "every Region has sent records",
            lambda: all(f'id="{region}-' in console.request("audit").text for region in REGIONS),
        )
        eventually(
            "the forecasts have arrived",
            lambda: all("Read: " in console.request(page).text for page in ("readiness", f"move?from={US}")),
        )

        before, end = of_operators(), time.monotonic() + 3
        holds(before > 0, "the search finds the records of operators")
        while time.monotonic() < end:
            equal([console.request(page).status for page in pages], [200] * len(pages))
            time.sleep(0.2)
        equal(of_operators(), before)
        browser.open("about:blank")


@claim
def a_drill_is_drawn_while_it_runs_and_its_report_is_checked() -> None:
    visit("drills", ".empty")
    with scene.drill(it.cluster, "rotation", "--measure", "4s", "--callers", "1", "--report", "first") as drill:
        browser.shows("#drill-first", "running")
        eventually(
            "the chart has calls", lambda: 'class="answered"' in it.console.request("drill-chart?name=first").text
        )
        drill.wait(COMMAND_SECONDS)
    browser.shows("#drill-first", "signature valid")
    eventually("the chart is drawn", lambda: browser.script("return document.querySelector('.drill img').height > 200"))
    report = it.console.request("drill-report?name=first")
    equal(report.text, Path("first/drill.html").read_text())
    holds(report.headers["Content-Security-Policy"].startswith("sandbox;"), "a report runs no script")
    Path("first/drill.html").write_text(report.text + MARKUP)
    browser.shows("#drill-first", "was changed after it was signed")
    equal(it.console.request("drill-report?name=first").status, 409)


@claim
def many_keys_come_in_pages() -> None:
    ids = sorted([*scene.shared_keys(it.kms, KEYS - 1), it.orders, single := create(it.kms[AP])])
    visit("keys", "h1 + span", f"{KEYS + 1:,} keys")
    eventually("the first page", lambda: browser.texts("tbody code") == ids[:50])
    browser.click("[rel=next]")
    eventually("the second page", lambda: browser.texts("tbody code") == ids[50:100])
    for query, expected in [("tag=team%3Dcheckout", it.orders), ("alone=1", single), (f"primary={AP}", single)]:
        visit(f"keys?{query}", "tbody tr")
        equal(browser.texts("tbody code"), [expected], query)
    visit(f"region?name={US}", "#impact", f"{KEYS:,} keys need a new primary Region")
    browser.shows("#impact", "A majority remains")
    it.kms[AP].create_alias(AliasName="alias/local", TargetKeyId=single)
    visit(f"region?name={AP}", "#impact", "1 alias is in no other Region")
    browser.shows("#impact", "1 single-Region key stops")
    eventually(
        "every replica is ready",
        lambda: "creating" not in it.console.request("keys?state=Creating").text.split("</form>")[-1],
    )
    visit("", "#cryptography", "Can lose 2 Regions")
    browser.shows(f"#region-{US} .chart .y", " ms")
    browser.shows(f"#region-{US} .chart .latency[d^=M]")
    it.single = single
    every_page()


@claim
def a_region_that_is_killed_by_keyboard_is_marked_within_five_seconds() -> None:
    visit("", f"#region-{US}.good")
    tooltips = browser.script(f"return Array.from(document.querySelectorAll('#faults-{US} button'), e => e.title)")
    faults = [f"kill {US}", f"restart {US}", f"isolate {US}", "heal", f"destroy-disk {US}"]
    equal(tooltips, [f"meridian chaos {fault} --port {it.cluster.base}" for fault in faults], "the tooltips")
    label = "return document.activeElement.getAttribute('aria-label')"
    eventually("Tab reaches the button", lambda: browser.press(TAB) or browser.script(label) == f"Kill {US}")
    browser.press(ENTER)
    eventually(
        "the Region is marked", lambda: browser.texts(f"#region-{US}.bad .badge") == ["no answer"], MARKED_SECONDS
    )
    browser.shows(f"#region-{US}", "last known")
    browser.shows("#cryptography", "Can lose 1 Region")
    browser.shows("#changes", "No Region to spare")
    equal(browser.script(label), f"Kill {US}", "the focus after reloads")
    visit("keys?tag=team", "tbody tr")
    equal(browser.texts("tbody td"), ["unknown", "replica", "replica"])
    every_page()


@claim
def its_keys_move_away() -> None:
    visit("")
    browser.click("#attention .main")
    browser.shows("#confirm", f"Move the primary Region of {KEYS} keys away from {US}?")
    first = browser.script("return document.querySelector('#plan dd a').title")
    equal(browser.script("return document.querySelector('#plan dd a').search"), f"?id={first}")
    it.kms[EU].create_alias(AliasName="alias/first", TargetKeyId=first)
    browser.shows("#plan dd a", "alias/orders" if first == it.orders else "alias/first")
    it.kms[EU].delete_alias(AliasName="alias/first")
    visit(f"move?from={US}", "#confirm")
    plan = browser.script("return document.querySelector('[name=plan]').value")
    equal(it.console.request("apply", {"plan": plan, "confirm": EU}).status, 400)
    equal(it.console.request("apply", {"plan": "0", "confirm": US}).status, 409)
    equal(primaries(), [US] * KEYS)
    confirm_move()
    browser.shows("#last", f"The primary Region of {KEYS:,} keys has changed")
    browser.shows("#plan", "No key is ready")
    equal(primaries(), [EU] * KEYS)


@claim
def a_rotation_is_activated_without_it() -> None:
    before = material(it.kms[EU], it.orders)
    it.kms[EU].rotate_key_on_demand(KeyId=it.orders)
    visit("", "#attention", f"rotation activate --all --without {US}")
    visit(f"key?id={it.orders}", "#material", f"waits for {US}.")
    browser.click("#material .button")
    browser.click("#confirm .main")
    eventually("the key has new material", lambda: material(it.kms[EU], it.orders) != before)


@claim
def it_is_restarted_and_its_keys_move_back() -> None:
    visit("")
    fault("restart", US)
    browser.shows("#cryptography", "Can lose 2 Regions")
    browser.shows("#changes", "Can lose 1 Region")
    browser.shows("#attention", f"{US} is back, and can be the primary Region of {KEYS:,} keys again")
    way_back = f"meridian promote --back-to {US}"
    eventually(
        "status offers it", lambda: way_back in scene.attempt(BINARY, "status", "--port", str(it.cluster.base))[1]
    )
    browser.click("#attention .main")
    browser.shows("#confirm", f"Move the primary Region of {KEYS} keys back to {US}?")
    equal(browser.texts("#last"), [], "the result of the earlier move")
    confirm_move()
    browser.shows("#last", f"Move keys back to {US} done The primary Region of {KEYS:,} keys")
    eventually("every key is back", lambda: primaries() == [US] * KEYS)
    visit("")
    eventually("the offer ends", lambda: "is back" not in browser.texts("#attention")[0])


@claim
def one_key_is_promoted() -> None:
    visit(f"key?id={it.orders}")
    browser.click(f"[aria-label='Promote {AP}']")
    browser.shows("#confirm", f"from {US} to {AP}?")
    browser.click("#confirm .main")
    eventually("the key has moved", lambda: primary(it.kms[AP], it.orders) == AP)


@claim
def an_isolated_region_is_cut_off_until_it_is_healed() -> None:
    visit("")
    fault("isolate", AP)
    browser.shows(f"#region-{AP}", "cut off")
    eventually("four directions are broken", lambda: len(browser.texts(".link.bad")) == 4)
    browser.shows("#attention", f"{AP} refuses users and roles in")
    fault("heal", AP)
    eventually("six directions work", lambda: len(browser.texts(".link.good")) == 6)
    equal(browser.log(), [], "the browser's log")


@claim
def calls_are_disturbed_from_a_regions_page_and_healing_ends_a_pause_too() -> None:
    visit(f"region?name={AP}", "#call-faults", "Faults between clients")
    browser.type("#call-faults [name=operations]", "GenerateRandom")
    browser.click("#call-faults [value=throttle]")
    browser.shows("body", f"All GenerateRandom calls to {AP} are throttled. This ends after 30 s.")
    it.cluster.run("chaos", "pause", AP)
    fault("heal", AP)
    browser.shows("body", f"Region {AP} runs again (SIGCONT). All links work.")
    state = json.loads(it.cluster.run("chaos", "status", "--output", "json"))
    equal((state["faults"], {region["state"] for region in state["regions"]}), ([], {"running"}))


@claim
def a_scheduled_deletion_needs_attention() -> None:
    leaving = create(it.kms[EU])
    it.kms[EU].schedule_key_deletion(KeyId=leaving)
    visit("", "#attention", f"{EU} has 1 key scheduled for deletion. The next one is {leaving}")
    it.kms[EU].cancel_key_deletion(KeyId=leaving)


@claim
def a_key_without_a_replica_needs_attention() -> None:
    it.alone = create(it.kms[AP], MultiRegion=True)
    it.kms[AP].create_alias(AliasName="alias/only-ap", TargetKeyId=it.orders)
    visit("", "#attention", f"{AP} has 1 multi-Region key without a replica")
    visit(f"region?name={AP}", "#impact", "2 aliases are in no other Region")


@claim
def a_dead_regions_keys_and_aliases_count_and_stay_in_the_lists() -> None:
    visit("")
    fault("kill", AP)
    browser.shows("#cryptography.bad", "Stopped for 2 keys and 2 aliases")
    browser.shows(
        "#attention", f"Stopped with {AP}: 1 single-Region key; 1 multi-Region key without a replica; 2 aliases"
    )
    browser.resize(400, 800)
    tops = browser.script(
        "return ['attention', 'verdicts', 'cluster'].map(id => document.getElementById(id).offsetTop)"
    )
    equal(tops, sorted(tops), "in a narrow window, what needs attention comes first")
    browser.resize(1280, 860)
    browser.click("#attention .keys")
    eventually("both keys", lambda: browser.texts("tbody code") == [it.single, it.alone])
    equal(browser.texts("tbody td"), ["–", "–", "stopped"] * 2)
    browser.shows("thead", "last known")
    visit(f"region?name={AP}", "#impact", "1 single-Region key stops")
    browser.shows("#impact h2", "last known")
    visit("key?id=alias/local", "#last-known", it.single)
    visit("key?id=alias/only-ap", ".failed", f"Only {AP} has alias/only-ap")
    browser.shows("#Aliases", "alias/only-aplast known")
    visit("key?id=alias/nothing", ".failed", f"Whether {AP} has it is unknown")
    every_page()


@claim
def a_console_that_never_saw_a_dead_region_is_not_green() -> None:
    with scene.started(BINARY, "--port", str(it.cluster.base)) as late:
        late.sign_in(browser)
        browser.shows("#cryptography.bad", "whatever else it alone has, which could not be read")
        browser.open("about:blank")


@claim
def the_next_step_is_on_the_first_screen_of_a_laptop() -> None:
    browser.resize(1366, 768)
    visit("", "#attention .main", "Move keys away")
    bottom = "return document.querySelector(arguments[0]).getBoundingClientRect().bottom"
    button, verdict = (browser.script(bottom, selector) for selector in ("#attention .main", "#cryptography"))
    holds(button < min(verdict, 768), f"the button ends at {button}, and the first verdict at {verdict}")
    browser.resize(1280, 860)


@claim
def without_a_majority_the_next_step_is_recover() -> None:
    visit("", "#attention .main", "Move keys away")
    fault("kill", US)
    browser.shows("#attention .command", "meridian recover plan")
    equal(browser.texts("#attention .main"), [], "buttons that need a majority")
    visit(f"move?from={US}", "#obstacle", "meridian recover plan")
    equal(browser.texts("#plan, #choices button:enabled"), [])
    visit(f"key?id={it.orders}", "#regions")
    equal(browser.texts("#regions .button"), [])
    every_page()


@claim
def a_page_says_when_its_console_has_ended() -> None:
    visit("")
    stack.close()
    browser.shows(".is-stale #stale", "The console does not answer")
    browser.open("about:blank")
    browser.log()


@claim
def a_cluster_that_is_starting_says_so() -> None:
    it.installed = stack.enter_context(Installed(BINARY, scene.HOSTS))
    for region in REGIONS:
        it.installed.configure(region, 'backup.recipients = ["any"]')
    with scene.started(BINARY, "--cluster", it.installed.file) as console:
        console.sign_in(browser)
        it.installed.launch(US)
        browser.shows("#changes", f"Starting The cluster is starting, and waits for {EU}, {AP}.")
        equal(browser.texts("#attention li"), [])
        code, text = scene.attempt(BINARY, "status", "--cluster", it.installed.file)
        holds(code == 69 and "The cluster is starting" in text and not re.search("recover|upgrade|extend", text), text)
        browser.open("about:blank")
    it.installed.start(EU, AP)
    eventually(f"{US} is ready", lambda: it.installed.is_ready(US))


@claim
def a_read_only_console_changes_nothing() -> None:
    it.file, it.kms = it.installed.file, {region: it.installed.kms(region) for region in REGIONS}
    it.orders = scene.orders(it.kms)
    it.secrets = [it.installed.credentials()[1]]
    with scene.started(BINARY, "--cluster", it.file, "--listen", f"127.0.0.1:{scene.BASE_PORT}") as it.console:
        it.console.sign_in(browser)
        equal(browser.texts("#operator, .faults"), ["operator (admin) · read-only"])
        for page in [f"move?from={US}", f"review?key={it.orders}&to={EU}"]:
            visit(page, ".note", "This console is read-only")
            equal(browser.texts("#confirm"), [])
            equal(it.console.request("apply", {"plan": "1", "confirm": US}).status, 403)
        every_page()
        browser.open("about:blank")
    equal(primary(it.kms[US], it.orders), US)


@claim
def a_regions_page_names_the_caller_that_it_throttles() -> None:
    file = it.installed.directory / US / "node.toml"
    unlimited = file.read_text()
    file.write_text(f"{unlimited}\n[quotas]\nrequests_per_second = {{ ListKeys = 1 }}\n")
    it.installed.nodes[US].send_signal(signal.SIGHUP)
    connection = connect(it.installed, US)
    eventually("ListKeys is throttled", lambda: connection.send("ListKeys", {}).code == "ThrottlingException")

    with scene.started(BINARY, "--cluster", it.file, "--listen", f"127.0.0.1:{scene.BASE_PORT}") as it.console:
        it.console.sign_in(browser)
        visit(f"region?name={US}", "#throttled", "a rate quota of its account")
        browser.shows("#throttled", f"arn:aws:iam::{ACCOUNT}:")
        browser.open("about:blank")

    file.write_text(unlimited)
    it.installed.nodes[US].send_signal(signal.SIGHUP)
    eventually("the quota is gone", lambda: all(connection.send("ListKeys", {}).status == 200 for _ in range(10)))


def operator(right: str) -> str:
    """Creates an operator, and returns its cluster file."""
    it.installed.run("operator", "create", right, "--rights", right, "--out", right)
    return f"{right}/cluster.toml"


@claim
def an_operator_with_the_right_read_changes_nothing() -> None:
    it.console = stack.enter_context(scene.started(BINARY, "--cluster", operator("read"), "--allow-changes"))
    it.console.sign_in(browser)
    visit(f"move?from={US}")
    confirm_move()
    browser.shows("#last", "PromoteKeys needs the permission `failover`")
    visit(f"review?key={it.orders}&to={EU}", ".failed", "needs the permission `failover`")
    equal(it.console.request("fault", {"region": US, "fault": "kill"}).status, 403)
    equal(primary(it.kms[US], it.orders), US)


@claim
def a_silent_region_delays_no_page() -> None:
    it.installed.nodes[US].send_signal(signal.SIGSTOP)
    visit("", f"#region-{US}", "no answer")
    # Readings have a deadline of five seconds, so a page that waited for the Region would have no key.
    matrix_becomes("", "unknown", "replica", "replica")
    every_page()


@claim
def a_console_that_cannot_work_does_not_start() -> None:
    it.installed.nodes[US].send_signal(signal.SIGCONT)
    for arguments, code, text in [
        (["--cluster", it.file, "--listen", "192.0.2.1:8750"], 2, "must be a loopback address"),
        (["--cluster", it.file, "--listen", it.console.origin.removeprefix("http://")], 1, "cannot listen at"),
        (["--cluster", operator("backup")], 1, "needs the permission `read`"),
    ]:
        done = subprocess.run([BINARY, "console", *arguments], capture_output=True, text=True, timeout=COMMAND_SECONDS)
        holds(done.returncode == code and re.search(text, done.stderr), f"{done.returncode}: {done.stderr}")


@claim
def a_revoked_certificate_is_refused_and_not_unanswered() -> None:
    file = operator("failover")
    it.installed.run("operator", "revoke", "failover", "--yes")
    refusal = f"these Regions refuse this operator: {', '.join(REGIONS)}"
    eventually("every Region refuses", lambda: refusal in scene.attempt(BINARY, "status", "--cluster", file)[1])
    code, text = scene.attempt(BINARY, "status", "--cluster", file)
    holds(code == 1 and "is revoked" in text and not re.search("answer|unreachable", text), f"{code}: {text}")


@claim
def the_matrix_shows_imported_material_residency_and_missing_backups() -> None:
    tags = [{"TagKey": "data", "TagValue": "western"}]
    imported = create(it.kms[US], MultiRegion=True, Origin="EXTERNAL", Tags=tags)
    import_material(it.kms[US], imported, "SYMMETRIC_DEFAULT", os.urandom(32))
    replicate(it.kms[US], it.kms[EU], imported, "PendingImport", Tags=tags)
    rule = f'[[rule]]\nname = "west"\ntag = {{ key = "data", value = "western" }}\nallow = ["{US}", "{EU}"]\n'
    Path("rules.toml").write_text(rule)
    it.installed.run("residency", "put", "rules.toml", "--yes")
    matrix_becomes("tag=data", "primary", "pending import", "forbidden by west")
    create(it.kms[AP])
    matrix_becomes(f"unsaved=1&primary={AP}", "–", "–", "only here")
    output_of(BINARY, "backup", "keygen", "--out", "backup-keys")
    it.installed.run("backup", AP, "--to", "first.backup", "--recipient", "backup-keys/recipient.pub")
    browser.shows(".empty", "No key matches")


@claim
def a_region_returns_after_a_lost_disk() -> None:
    it.installed.stop(AP, signal.SIGKILL)
    matrix_becomes("tag=team", "primary", "replica", "unknown")
    shutil.rmtree(it.installed.directory / AP / "data")
    it.installed.start(AP)
    matrix_becomes("tag=team", "primary", "replica", "replica")
    visit("", "#changes", "Can lose 1 Region")
    every_page()


@claim
def a_console_with_an_outdated_file_follows_the_members() -> None:
    visit("")
    it.installed.add(WITNESS, "127.0.0.14", "--witness")
    browser.shows(f"#region-{WITNESS}.good", "witness")
    matrix_becomes("tag=team", "primary", "replica", "replica")
    visit(f"region?name={WITNESS}", "#impact", "A majority remains")
    every_page()
    it.installed.stop(AP)
    it.installed.run("region", "remove", AP, "--yes", "--lose-keys")
    matrix_becomes("tag=team", "primary", "replica")
    every_page()


if __name__ == "__main__":
    alone("acceptance.console")
    BINARY = str(Path(sys.argv[1]).resolve())
    with tempfile.TemporaryDirectory() as reports, Browser() as browser, ExitStack() as stack:
        os.chdir(reports)
        code = run("The console in Chromium")
    sys.exit(code)
