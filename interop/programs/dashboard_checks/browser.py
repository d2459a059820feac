"""Chromium helpers. A tab fails the test on any script error, CSP violation, or request to another host."""

import contextlib
import os
import re
import shutil
import time
import urllib.parse
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from harness import check
from playwright.sync_api import Browser, ConsoleMessage, Locator, Request, Route, expect, sync_playwright

FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"]
# Resolve `*.example` to the loopback address, as an attacker's DNS server would.
HOSTS = "--host-resolver-rules=MAP *.example 127.0.0.1"
WIDE, NARROW = {"width": 1440, "height": 900}, {"width": 390, "height": 844}
DEADLINE_SECONDS = 60
FILES = os.environ.get("DASHBOARD_FILES")
TYPES = {".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}


@contextlib.contextmanager
def launch() -> Iterator[Browser]:
    expect.set_options(timeout=DEADLINE_SECONDS * 1000)
    with sync_playwright() as playwright:
        with playwright.chromium.launch(executable_path=shutil.which("chromium"), args=[*FLAGS, HOSTS]) as chromium:
            yield chromium


class Tab:
    """A dashboard tab with its own browser profile. `url` must end with `/ui/`."""

    def __init__(self, chromium: Browser, url: str, **options: Any) -> None:
        self.url = url
        self.context = chromium.new_context(**{"viewport": WIDE, **options})
        self.context.grant_permissions(["clipboard-read", "clipboard-write"])
        self.context.set_default_timeout(DEADLINE_SECONDS * 1000)
        if FILES:
            self.context.route(re.compile(r"/ui/(?!api/)"), self._serve_working_file)
        self.page = self.context.new_page()
        self.problems: list[str] = []
        self.calls: list[str] = []
        self.page.on("pageerror", lambda error: self.problems.append(f"{error.stack or error}"))
        self.page.on("console", self._on_console)
        self.page.on("request", self._on_request)

    def __enter__(self) -> Tab:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        if kind:
            with contextlib.suppress(Exception):
                print(f"--- the page at {self.page.url}\n{self.page.inner_text('body')[:3000]}", flush=True)
        self.context.close()
        check(not self.problems, "the browser reported:\n" + "\n".join(self.problems[:10]))

    def go(self, view: str, **parameters: str) -> None:
        self.page.goto(f"{self.url}#/{view}?{urllib.parse.urlencode(parameters)}".rstrip("?"))

    def role(self, role: Any, name: str) -> Locator:
        return self.page.get_by_role(role, name=name, exact=True)

    def click(self, name: str) -> None:
        self.role("button", name).click()

    def type(self, text: str) -> None:
        """Types into the focused element. A tab character moves the focus, and a newline presses Enter."""
        for part in re.split(r"(\t)", text):
            if part == "\t":
                self.page.keyboard.press("Tab")
            else:
                self.page.keyboard.type(part)

    def sees(self, text: str | re.Pattern[str], where: str = "main") -> None:
        expect(self.page.locator(where).first).to_contain_text(text, use_inner_text=True)

    def sees_no(self, text: str, where: str = "main") -> None:
        expect(self.page.locator(where).first).not_to_contain_text(text, use_inner_text=True)

    def log_in(self, user: str, password: str) -> None:
        self.page.get_by_label("User", exact=True).fill(user)
        self.page.get_by_label("Password").fill(password)
        self.page.keyboard.press("Enter")

    def copy_command(self, where: str) -> str:
        """Clicks the copy button for the command in the given part of the page, and returns the clipboard contents."""
        self.page.locator(where).get_by_role("button", name="Copy the command").click()
        expect(self.page.locator(where).get_by_role("button", name="Copied")).to_be_visible()
        return str(self.page.evaluate("navigator.clipboard.readText()"))

    def until(self, what: str, holds: Callable[[], object]) -> None:
        """Waits for a condition. Unlike `harness.wait_for`, this lets Playwright process events while waiting."""
        deadline = time.monotonic() + DEADLINE_SECONDS
        while not holds():
            check(time.monotonic() < deadline, f"waited {DEADLINE_SECONDS} s for {what}")
            self.page.wait_for_timeout(100)

    def wait_for_refreshes(self, count: int) -> None:
        """Waits until the page has polled the cluster state `count` more times."""
        wanted = self.calls.count("cluster") + count
        self.until(f"{count} refreshes", lambda: self.calls.count("cluster") >= wanted)

    def set_hidden(self, is_hidden: bool) -> None:
        """Simulates moving the tab to or from the background. In a headless browser, all tabs count as visible."""
        script = """(value) => {
            Object.defineProperty(document, "hidden", { value, configurable: true });
            document.dispatchEvent(new Event("visibilitychange"));
        }"""
        self.page.evaluate(script, is_hidden)

    def check_width(self) -> None:
        excess = self.page.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth")
        check(excess <= 0, f"{self.page.url} is {excess} pixels wider than its window")

    def _on_console(self, message: ConsoleMessage) -> None:
        # Chromium also logs failed API calls, which the tests cause on purpose, and may request the icon at any time.
        is_expected = "/api/" in message.location["url"] or (
            "CONNECTION_REFUSED" in message.text and message.location["url"].endswith("/logo.svg")
        )
        is_failed_call = message.text.startswith("Failed to load resource") and is_expected
        if message.type == "error" and not is_failed_call:
            self.problems.append(f"{message.text} ({message.location['url']})")

    def _on_request(self, request: Request) -> None:
        if not request.url.startswith(self.url):
            self.problems.append(f"a request for {request.url}")
        elif request.url.startswith(f"{self.url}api/"):
            self.calls.append(request.url.removeprefix(f"{self.url}api/"))

    def _serve_working_file(self, route: Route) -> None:
        """Serves a file from `DASHBOARD_FILES`, with the server's real Content Security Policy."""
        file = Path(str(FILES), urllib.parse.urlparse(route.request.url).path.partition("/ui/")[2] or "index.html")
        body, headers = file.read_text(), {"content-type": f"{TYPES[file.suffix]}; charset=utf-8"}
        if file.suffix == ".html":
            controls = self.context.request.get(f"{self.url}api/dev", headers={"trimaran-dashboard": "1"})
            headers["content-security-policy"] = controls.headers["content-security-policy"]
            if controls.status != 404:
                body = body.replace('data-host="node"', 'data-host="dev"')
        route.fulfill(body=body, headers=headers)
