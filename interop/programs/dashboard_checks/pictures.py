"""Takes screenshots of every view, including the one for the monitoring guide."""

import json
import re
from pathlib import Path
from typing import Any

import harness
from harness import Lab, check, step
from playwright.sync_api import Browser

from . import clusters
from .browser import NARROW, WIDE, Tab
from .clusters import Target

GUIDE_BYTES_MAX = 150_000
CONFIG = {"replicas": 3, "timeout_ms": 250, "region": "eu-west", "features": {"search": True, "export": False}}


class Album:
    """Saves four screenshots of a tab, covering the light and dark themes at wide and narrow widths."""

    def __init__(self, tab: Tab, directory: Path) -> None:
        self.tab, self.directory = tab, directory

    def add(self, name: str, is_whole: bool = True) -> None:
        page = self.tab.page
        page.mouse.move(0, 0)
        for width, viewport in {"narrow": NARROW, "wide": WIDE}.items():
            page.set_viewport_size(viewport)
            if is_whole:
                page.set_viewport_size({**viewport, "height": page.evaluate("document.documentElement.scrollHeight")})
            for theme in ("dark", "light"):
                page.emulate_media(color_scheme=theme, reduced_motion="reduce")
                page.screenshot(path=self.directory / f"{name}-{width}-{theme}.png")
            self.tab.check_width()
        page.set_viewport_size(WIDE)


def install() -> None:
    """Installs fonts and tools. This must run before Chromium starts, since it only reads the font list once."""
    # Without a system sans-serif font, Chromium falls back to a very wide font.
    if "Inter" not in harness.run("fc-list", ":", "family"):
        harness.apt_install({"fonts-inter": "fonts-inter"})
    harness.apt_install({"pngquant": "pngquant"})


def take(lab: Lab, chromium: Browser, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    with step(f"the guide's picture is {directory / 'dashboard.png'}"):
        guide_picture(lab, chromium, directory / "dashboard.png")
    with step(f"screenshots are in {directory}"):
        with clusters.dev(lab, "-n", "5", "--zones", "a,b,c") as target, Tab(chromium, target.url) as tab:
            fill(target)
            tab.go("keys")
            tab.click("Start load")
            album = Album(tab, directory)
            data_views(target, tab, album)
            cluster_views(tab, album)
        with clusters.node(lab, "users", has_users=True) as (target, member), Tab(chromium, target.url) as tab:
            album = Album(tab, directory)
            tab.go("cluster")
            tab.sees("Log in to Trimaran")
            album.add("login")
            tab.log_in("root", clusters.ROOT_PASSWORD)
            tab.sees("1 shard")
            album.add("cluster-of-one")
            member.kill()
            tab.sees("stale")
            album.add("stale")
        with clusters.node(lab, "large") as (target, _), Tab(chromium, target.url) as tab:
            enlarge(tab, nodes=50, shards=1000)
            tab.go("cluster")
            tab.sees("1,000 shards")
            Album(tab, directory).add("cluster-simulated", is_whole=False)


def guide_picture(lab: Lab, chromium: Browser, path: Path) -> None:
    with clusters.dev(lab, "-n", "6", "--zones", "a,b,c") as target:
        with Tab(chromium, target.url, viewport={"width": 1340, "height": 860}) as tab:
            target.cli("keyspace", "create", "orders", "--shards", "24")
            tab.go("cluster")
            tab.click("Start load")
            tab.wait_for_refreshes(4)
            kill_leader(tab)
            tab.page.mouse.move(0, 0)
            tab.page.screenshot(path=path, animations="disabled")
    harness.run("pngquant", "--force", "--nofs", "--strip", "--output", path, path)
    check(path.stat().st_size < GUIDE_BYTES_MAX, f"{path} has {path.stat().st_size} bytes")


def kill_leader(tab: Tab) -> None:
    tab.click("Kill the leader")
    tab.sees(re.compile(r"dev kill.*writes accepted again", re.S), ".runs li")
    tab.sees("Degraded", ".top")
    tab.wait_for_refreshes(3)


def fill(target: Target) -> None:
    target.cli("keyspace", "create", "orders", "--shards", "24")
    target.background("bench", "put", "--keyspace=orders", "--rate", "40", "--seconds", "900", "--keys", "300")
    for change in ({}, {"timeout_ms": 400}, {"timeout_ms": 400, "replicas": 5, "owner": "payments"}):
        target.cli("put", "config/checkout", json.dumps({**CONFIG, **change}))
    pairs = {f"config/{name}".encode(): b"on" for name in ("gateway", "search", "flags/dark-mode", "flags/new-cart")}
    target.put_all({**pairs, b"config/seed": bytes(range(160)), b"greeting": b"hello"})
    for _ in range(3):
        target.background("lock", "backup", "--ttl", "30")
    for host in ("10.0.4.17:8443", "10.0.4.23:8443"):
        target.background("ctl", "elect", "scheduler", host)


def data_views(target: Target, tab: Tab, album: Album) -> None:
    tab.go("keys", prefix="config/")
    tab.sees("Live", ".foot")
    target.cli("put", "config/search", "off")
    target.cli("del", "config/gateway")
    tab.sees("Delete", ".changes")
    album.add("keys")
    tab.go("keys", prefix="config/", key="config/seed")
    tab.sees("000090")
    album.add("keys-hex")
    tab.go("keys", prefix="config/", key="config/checkout")
    tab.sees("payments")
    album.add("keys-json")
    tab.click("History")
    tab.sees("Version 1")
    album.add("keys-history")
    tab.click("Edit")
    tab.role("textbox", "Value").fill(json.dumps({**CONFIG, "timeout_ms": 900}))
    target.cli("put", "config/checkout", json.dumps({**CONFIG, "region": "eu-north"}))
    tab.click("Save")
    tab.sees("Conflict")
    album.add("keys-conflict")
    tab.click("Discard my edit")
    tab.go("keys", prefix="config/")
    tab.click("Delete the keys with this prefix")
    tab.sees("config/seed", "dialog")
    album.add("keys-delete", is_whole=False)
    tab.go("locks")
    tab.sees("Waiter 2")
    album.add("locks")


def cluster_views(tab: Tab, album: Album) -> None:
    tab.go("cluster")
    tab.sees("24 shards")
    album.add("cluster")
    tab.click("Pause n2")
    tab.sees("Degraded", ".top")
    tab.sees("writes accepted", ".runs")
    tab.wait_for_refreshes(2)
    tab.click("Resume n2")
    tab.sees("Healthy", ".top")
    tab.wait_for_refreshes(8)
    kill_leader(tab)
    album.add("cluster-degraded")
    tab.go("overview")
    tab.sees("is down")
    album.add("overview")
    tab.go("failovers")
    tab.page.locator("summary", has_text="metadata").first.click()
    album.add("failovers")
    tab.page.set_viewport_size(NARROW)
    tab.click("Show")
    album.add("lab", is_whole=False)


def enlarge(tab: Tab, nodes: int, shards: int) -> None:
    """Serves the page a fake three-zone cluster with a dead node, a moving shard and a leaderless shard."""

    def respond(route: Any) -> None:
        view = route.fetch().json()
        node, keyspace = view["nodes"][0], view["keyspaces"][0]
        view["nodes"] = [
            {**node, "name": f"n{it + 1}", "id": f"{it:x}", "zone": "abc"[it % 3], "role": "standby"}
            for it in range(nodes)
        ]
        view["nodes"][-1] |= {"is_up": False, "health": "down"}
        placed = [[(index * 7919 % 997 + step) % nodes for step in range(3)] for index in range(shards)]
        large = [
            {**keyspace["shards"][0], "nodes": it, "voters": it, "leader": it[it[0] == nodes - 1]} for it in placed
        ]
        large[shards // 3] |= {"leader": None}
        large[shards // 2] |= {"is_moving": True, "voters": placed[shards // 2][:2]}
        view["keyspaces"].append({**keyspace, "name": "large", "replicas": 3, "led": shards - 1, "shards": large})
        route.fulfill(json=view)

    tab.page.route("**/api/cluster", respond)
