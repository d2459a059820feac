"""Tests the playground in headless Chromium, with both its native server and its WebAssembly build.

    playground.py TRIMARAN [--only PART]...     run the checks
    playground.py TRIMARAN --screenshots DIR    capture every step of every lesson
    playground.py TRIMARAN --animation FILE     record the README's animation
    playground.py TRIMARAN --measure            measure the download size and the response to an action
"""

import argparse
import sys
from pathlib import Path

import harness
from harness import ROOT, Lab, fetch, free_port, run, wait_for

PACKAGES = {"playwright": "playwright>=1.66,<2", "PIL": "pillow>=13,<14"}
PARTS = ["lessons", "controls", "links", "recorded", "hashes"]
STATIC = ROOT / "target/book/playground"


def install(lab: Lab) -> None:
    harness.apt_install({"chromium": "chromium"})
    directory = lab.installed / "python"
    if missing := [package for module, package in PACKAGES.items() if not (directory / module).exists()]:
        print(f"installing {' '.join(missing)}", flush=True)
        run(sys.executable, "-m", "pip", "install", "--target", directory, *missing)
    sys.path.insert(0, str(directory))


def serve(lab: Lab) -> dict[str, str]:
    """Builds and starts both variants, and returns their URLs."""
    with harness.step("the native and the WebAssembly playground build"):
        run("cargo", "xtask", "playground", cwd=ROOT)
    ports = {"native": free_port(), "wasm": free_port()}
    lab.start("native", ["cargo", "playground", "--port", str(ports["native"])], cwd=ROOT)
    lab.start("wasm", [sys.executable, "-m", "http.server", "--bind=127.0.0.1", str(ports["wasm"])], cwd=STATIC)
    urls = {build: f"http://127.0.0.1:{port}/" for build, port in ports.items()}
    for url in urls.values():
        wait_for(url, lambda: fetch(url))
    return urls


def test(lab: Lab) -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("trimaran")
    parser.add_argument("--only", action="append", choices=PARTS, help="run only this part of the checks")
    parser.add_argument("--screenshots", type=Path, metavar="DIR")
    parser.add_argument("--animation", type=Path, metavar="FILE")
    parser.add_argument("--measure", action="store_true")
    options = parser.parse_args()
    install(lab)
    urls = serve(lab)
    # These modules import Playwright, so they can only be imported after it is installed.
    from dashboard_checks import browser
    from playground_checks import checks, pictures

    with browser.launch() as chromium:
        if options.screenshots:
            pictures.screenshots(chromium, urls["native"], options.screenshots)
        elif options.animation:
            pictures.animation(chromium, urls["native"], options.animation)
        elif options.measure:
            checks.measure(chromium, urls, STATIC)
        else:
            for part in options.only or PARTS:
                getattr(checks, part)(lab, chromium, urls)


if __name__ == "__main__":
    harness.main("playground", test)
