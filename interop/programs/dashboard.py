"""Tests every dashboard view in headless Chromium, including with invalid input and failing nodes.

    dashboard.py TRIMARAN [--only PART]...     run the checks
    dashboard.py TRIMARAN --screenshots DIR    capture every view in each theme and width, and the README image
    dashboard.py TRIMARAN --measure            measure performance (use a release build)

The dashboard files are embedded in the binary at build time. Set `DASHBOARD_FILES=crates/io-host/dashboard/web` to
serve them from that directory instead, so that changes can be tested without rebuilding.
"""

import argparse
import importlib
import sys
from pathlib import Path

import harness
from harness import Lab, run

PLAYWRIGHT = "playwright>=1.66,<2"
PARTS = ["keys", "locks", "consul", "znodes", "faults", "safety"]


def install(lab: Lab) -> None:
    harness.apt_install({"chromium": "chromium"})
    packages = lab.installed / "python"
    if not (packages / "playwright").exists():
        print("installing playwright", flush=True)
        run(sys.executable, "-m", "pip", "install", "--target", packages, PLAYWRIGHT)
    sys.path.insert(0, str(packages))


def test(lab: Lab) -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("trimaran")
    parser.add_argument("--only", action="append", choices=PARTS, help="run only this part of the checks")
    parser.add_argument("--screenshots", type=Path, metavar="DIR")
    parser.add_argument("--measure", action="store_true")
    parser.add_argument("--keys", type=int, default=1_000_000, help="keys under one prefix, for --measure")
    parser.add_argument("--shards", type=int, default=1000, help="shards of one keyspace, for --measure")
    parser.add_argument("--pages", type=int, default=200, help="open pages, for --measure")
    parser.add_argument("--seconds", type=int, default=20, help="length of each sample, for --measure")
    options = parser.parse_args()
    install(lab)
    # These modules import Playwright, so they can only be imported after it is installed.
    from dashboard_checks import browser, measure, pictures

    if options.screenshots:
        pictures.install()
    with browser.launch() as chromium:
        if options.screenshots:
            pictures.take(lab, chromium, options.screenshots)
        elif options.measure:
            measure.measure(lab, chromium, options)
        else:
            for part in options.only or PARTS:
                importlib.import_module(f"dashboard_checks.{part}").test(lab, chromium)


if __name__ == "__main__":
    harness.main("dashboard", test)
