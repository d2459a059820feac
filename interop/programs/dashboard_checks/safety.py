"""Checks login, permissions, read-only mode, and protection against cross-site attacks."""

import http.server
import json
import threading

from harness import Lab, check, encoded, step
from playwright.sync_api import Browser, expect

from . import clusters
from .browser import Tab
from .clusters import Target

# Attempts a write with every fetch mode available to a page, and returns whether any response was readable.
ATTACK = """async ([urls, body]) => {
    const ways = [{ mode: "no-cors" }, { mode: "cors" }, { headers: { "trimaran-dashboard": "1" } }];
    const sent = urls.flatMap((url) => ways.map((way) => fetch(url, { method: "POST", body, ...way })));
    return (await Promise.allSettled(sent)).some((it) => it.value?.ok);
}"""


def test(lab: Lab, chromium: Browser) -> None:
    audit = lab.directory / "audit.log"
    with clusters.node(lab, "users", f"--audit-log={audit}", has_users=True) as (target, _):
        add_user(target)
        with Tab(chromium, target.url) as tab:
            permissions(target, tab)
            with step("no rejected call was retried"):
                tab.wait_for_refreshes(5)
                results = [json.loads(line)["result"] for line in audit.read_text().splitlines()]
                check(sum("permission denied" in it for it in results) == 2, f"the audit log has {results}")
    expiry(lab, chromium)
    read_only(lab, chromium)
    hostile_site(lab, chromium)
    over_tls(lab, chromium)


def add_user(target: Target) -> None:
    lease = target.cli("ctl", "lease", "grant", "600").split()[1]
    for line in (
        "auth role add orders",
        "auth role grant-permission orders readwrite orders/ --prefix",
        "auth role grant-permission orders read prices/ --prefix",
        "auth user add shop:battery-staple",
        "auth user grant-role shop orders",
        "put orders/1 open",
        "put prices/tea 3",
        f"put orders/lock/{lease.lstrip('0')} x --lease {lease}",
        "put secret/plan hidden",
    ):
        target.cli(*line.split())


def permissions(target: Target, tab: Tab) -> None:
    with step("the page requires a login, and rejects a wrong password"):
        tab.go("keys")
        tab.log_in("shop", "wrong")
        tab.sees("Authentication failed")
        check(set(tab.calls) == {"session", "v3/auth/authenticate"}, f"without a user it called {tab.calls}")
        tab.log_in("shop", "battery-staple")
        tab.sees("shop", ".top")
    with step("a user with access to two prefixes is directed to them, and sees nothing else"):
        tab.sees("orders/", ".entries")
        tab.role("link", "prices/…").click()
        tab.sees("tea", ".entries")
        tab.go("keys", prefix="secret/")
        tab.sees("No permission")
        tab.go("locks")
        tab.sees("orders/lock", ".lock")
    with step("a write and a read without permission are rejected"):
        tab.go("keys", key="prices/tea")
        tab.click("Edit")
        tab.role("textbox", "Value").fill("0")
        tab.click("Save")
        tab.sees("Permission denied. Nothing was changed.")
        tab.click("Cancel")
        check(target.get("prices/tea") == b"3", "the key was written")
        tab.go("keys", key="secret/plan")
        tab.sees("Permission denied", ".detail")
        tab.sees_no("hidden")


def expiry(lab: Lab, chromium: Browser) -> None:
    with clusters.node(lab, "expiry", "--auth-token-ttl=5", has_users=True) as (target, _):
        with Tab(chromium, target.url) as tab:
            with step("a token that expires leads to the login, and the edit survives"):
                target.cli("put", "draft", "old")
                tab.go("keys", key="draft")
                tab.log_in("root", clusters.ROOT_PASSWORD)
                tab.click("Edit")
                tab.role("textbox", "Value").fill("precious")
                # Using a token extends its lifetime, and checking it would count as a use. Wait for a lease to expire
                # instead.
                tab.set_hidden(True)
                lease = target.cli("ctl", "lease", "grant", "8").split()[1]
                tab.until("the token's end", lambda: "expired" in target.cli("ctl", "lease", "timetolive", lease))
                tab.set_hidden(False)
                tab.sees("Your session has expired")
                tab.log_in("root", clusters.ROOT_PASSWORD)
                expect(tab.role("textbox", "Value")).to_have_value("precious")
                tab.click("Save")
                tab.sees("precious", ".value")
            with step("a logout forgets the token"):
                tab.click("Log out")
                tab.sees("Log in to Trimaran")
                check(tab.page.evaluate("sessionStorage.length") == 0, "the token is still stored")


def over_tls(lab: Lab, chromium: Browser) -> None:
    with clusters.node(lab, "tls", has_users=True, has_tls=True) as (target, _):
        with Tab(chromium, target.url, ignore_https_errors=True) as tab:
            with step("login, watches and writes work over TLS, where the browser uses HTTP/2"):
                tab.go("keys")
                tab.log_in("root", clusters.ROOT_PASSWORD)
                tab.sees("Live", ".foot")
                tab.role("link", "New key").click()
                tab.role("textbox", "Key").fill("secure")
                tab.role("textbox", "Value").fill("yes")
                tab.click("Save")
                tab.sees("Live", ".detail")
                target.cli("put", "secure", "still")
                tab.sees("still", ".value")


def put_request(key: str) -> str:
    return json.dumps({"success": [{"request_put": {"key": encoded(key), "value": encoded("1")}}]})


def read_only(lab: Lab, chromium: Browser) -> None:
    with clusters.node(lab, "read-only", "--ui=read-only") as (target, _), Tab(chromium, target.url) as tab:
        with step("a read-only page has no edit controls, and the node rejects writes from it"):
            lease = target.cli("ctl", "lease", "grant", "600").split()[1]
            target.cli("put", "a/b", "shown", "--lease", lease)
            tab.go("keys", prefix="a/", key="a/b")
            tab.sees("shown", ".value")
            tab.sees("Read-only", ".top")
            for word in ("New key", "Edit", "Delete"):
                tab.sees_no(word)
            tab.go("locks")
            tab.sees("a/b")
            tab.sees_no("Revoke")
            check(not tab.page.evaluate(ATTACK, [["api/v3/kv/txn"], put_request("written")]), "a write succeeded")
            check(target.get("written") is None, "the key was written")


def hostile_site(lab: Lab, chromium: Browser) -> None:
    with clusters.dev(lab, "-n", "1", "--ports", "auto") as target, chromium.new_context() as context:
        urls = [target.url, f"http://{target.endpoints[0]}/ui/"]
        frames = "".join(f'<iframe src="{url}"></iframe>' for url in urls)

        class Site(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.wfile.write(f"HTTP/1.0 200 OK\r\ncontent-type: text/html\r\n\r\n{frames}".encode())

        site = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Site)
        threading.Thread(target=site.serve_forever, daemon=True).start()
        page, writes = context.new_page(), [f"{url}api/v3/kv/txn" for url in urls]
        with step("another site, even on this machine, cannot frame the page, write a key or kill a node"):
            for host in ("evil.example", "127.0.0.1"):
                page.goto(f"http://{host}:{site.server_port}/")
                shown = [frame.url for frame in page.main_frame.child_frames]
                check(shown == ["chrome-error://chromewebdata/"] * 2, f"the frames show {shown}")
                check(not page.evaluate(ATTACK, [writes, put_request("attacked")]), "a response was readable")
                check(not page.evaluate(ATTACK, [[f"{target.url}api/dev"], '["kill","n1"]']), "a response was readable")
            check(target.get("attacked") is None, "the key was written")
        with step("DNS rebinding to loopback is blocked, while the same script works from the page itself"):
            for url in urls:
                response = page.goto(url.replace("127.0.0.1", "evil.example"))
                check(response and response.status == 421, f"{page.url} was served")
                check(not page.evaluate(ATTACK, [["api/v3/kv/txn"], put_request("attacked")]), "a write succeeded")
            check(target.get("attacked") is None, "the key was written")
            page.goto(target.url)
            check(page.evaluate(ATTACK, [["api/v3/kv/txn"], put_request("own")]), "the script cannot write at all")
        site.shutdown()
