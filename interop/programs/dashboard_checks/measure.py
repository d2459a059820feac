"""Measures the dashboard's size, its time to first render under full load, and the server cost of open pages."""

import argparse
import contextlib
import gzip
import http.client
import json
import os
import statistics
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT, Cluster, Lab, check
from playwright.sync_api import Browser

from .browser import Tab
from .clusters import Target

FIRST_VIEWS = 9
# Records when the overview headline first appears, in milliseconds since navigation started.
STOPWATCH = """window.firstView = new Promise((resolve, reject) => {
    const look = () => document.querySelector(".verdict h1") && resolve(performance.now());
    new MutationObserver(look).observe(document, { childList: true, subtree: true });
    setTimeout(reject, 60_000, "the overview did not appear");
})"""
API_TIME = """["session", "cluster"]
    .map((call) => performance.getEntriesByName(new URL(`api/${call}`, location).href)[0].duration)
    .reduce((a, b) => a + b)"""
# Maps each view to a string that indicates that its data has loaded.
VIEWS = {"overview": "Members up", "cluster": "Lag", "keys": "rev ", "locks": "Holder", "failovers": "Failures"}


class Meter:
    """Samples the CPU time of the nodes."""

    def __init__(self, cluster: Cluster, seconds: int) -> None:
        self.pids = [member.process.child.pid for member in cluster.members if member.process]
        self.seconds, self.idle = seconds, [0.0] * len(self.pids)

    def calibrate(self, label: str) -> None:
        time.sleep(self.seconds)
        self.idle = self._sample()
        print(f"{label}: the nodes use {_percents(self.idle)} of a core without a page", flush=True)

    def report(self, label: str) -> None:
        more = [used - idle for used, idle in zip(self._sample(), self.idle, strict=True)]
        print(f"  {label}: {_percents(more, '+')} (the first node serves the page)", flush=True)

    def _sample(self) -> list[float]:
        before, began = self._seconds_used(), time.monotonic()
        time.sleep(self.seconds)
        after, length = self._seconds_used(), time.monotonic() - began
        return [100 * (end - start) / length for start, end in zip(before, after, strict=True)]

    def _seconds_used(self) -> list[float]:
        fields = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in self.pids]
        return [(int(it[11]) + int(it[12])) / os.sysconf("SC_CLK_TCK") for it in fields]


def _percents(values: list[float], sign: str = "") -> str:
    return " / ".join(f"{it:{sign}.2f} %" for it in values)


def measure(lab: Lab, chromium: Browser, options: argparse.Namespace) -> None:
    files = [it.read_bytes() for it in (ROOT / "crates/io-host/dashboard/web").rglob("*") if it.is_file()]
    plain, compressed = sum(map(len, files)), sum(len(gzip.compress(it)) for it in files)
    print(f"size: {len(files)} files, {plain / 1000:.0f} kB, or {compressed / 1000:.0f} kB if each is gzipped")
    cluster = Cluster(lab)
    cluster.start()
    target = Target(lab, f"{cluster.members[0].url}/ui/", [member.address for member in cluster.members])
    meter = Meter(cluster, options.seconds)
    target.put_all({f"plain-{it}".encode(): b"value" for it in range(100)})
    for _ in range(3):
        target.background("lock", "backup", "--ttl", "60")

    meter.calibrate("three nodes")
    for view, text in VIEWS.items():
        with open_view(chromium, target, view, text):
            meter.report(view)
    with open_pages(target, options.pages) as times:
        meter.report(f"{options.pages} overviews, as HTTP clients")
    print(f"    {len(times)} responses, median {statistics.median(times):.0f} ms, longest {max(times):.0f} ms")

    first_view(chromium, target, "idle")
    load = target.background("bench", "put", "--seconds", "3600")
    first_view(chromium, target, "beside `bench put`")
    check(load.is_running(), "the load ended")
    load.kill()

    for first in range(0, options.keys, 100_000):
        target.put_all({b"many/%07d" % it: b"v" for it in range(first, min(first + 100_000, options.keys))})
    meter.calibrate(f"{options.keys:,} keys under one prefix")
    for label, prefix in {"its parent": "", "its first page": "many/"}.items():
        with open_view(chromium, target, "keys", f"{options.keys:,} keys", prefix=prefix):
            meter.report(label)

    target.cli("keyspace", "create", "large", "--shards", str(options.shards), "--command-timeout", "300s")
    target.cli("put", "--keyspace=large", "key", "value")
    meter.calibrate(f"{options.shards:,} shards")
    for view, text in {"cluster": f"{options.shards:,} shards", "keys": "rev ", "locks": "No leases"}.items():
        with open_view(chromium, target, view, text, keyspace="large"):
            meter.report(view)


@contextlib.contextmanager
def open_view(chromium: Browser, target: Target, view: str, text: str, **parameters: str) -> Iterator[None]:
    with Tab(chromium, target.url) as tab:
        tab.go(view, **parameters)
        tab.sees(text)
        tab.wait_for_refreshes(1)
        yield
        tab.sees_no("stale")


def first_view(chromium: Browser, target: Target, label: str) -> None:
    """Measures the first render. The browser shares CPUs with the nodes, so API wait time is reported separately."""
    times: dict[str, list[float]] = {"empty cache": [], "second visit": [], "waiting for the API": []}
    for _ in range(FIRST_VIEWS):
        with chromium.new_context() as context:
            page = context.new_page()
            page.add_init_script(STOPWATCH)
            for visit in ("empty cache", "second visit"):
                # Wait for the new tab or the previous visit to become idle.
                time.sleep(1)
                page.goto(target.url)
                times[visit].append(page.evaluate("window.firstView"))
                times["waiting for the API"].append(page.evaluate(API_TIME))
    print(f"first view, {label}:")
    for name, values in times.items():
        print(f"  {name}: median {statistics.median(values):.0f} ms, {min(values):.0f} to {max(values):.0f} ms")


@contextlib.contextmanager
def open_pages(target: Target, count: int) -> Iterator[list[float]]:
    """Simulates `count` open overview pages, since real tabs would not fit. Yields the response times in ms."""
    times: list[float] = []
    statuses: set[object] = set()
    is_over = threading.Event()

    def poll(delay: float) -> None:
        connection = http.client.HTTPConnection(target.endpoints[0], timeout=30)
        while not is_over.wait(delay):
            began = time.monotonic()
            try:
                connection.request("GET", "/ui/api/cluster", headers={"trimaran-dashboard": "1"})
                response = connection.getresponse()
                statuses.add(response.status)
                delay = json.load(response).get("interval_ms", 1000) / 1000
            except (OSError, http.client.HTTPException) as error:
                return statuses.add(repr(error))
            times.append((time.monotonic() - began) * 1000)

    threads = [threading.Thread(target=poll, args=[it / count], daemon=True) for it in range(count)]
    for thread in threads:
        thread.start()
    yield times
    is_over.set()
    for thread in threads:
        thread.join()
    check(statuses == {200}, f"the pages got {statuses}")
