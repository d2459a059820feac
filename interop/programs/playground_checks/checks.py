"""The checks of the playground. Each takes the URLs of both builds."""

import gzip
import json
import re
import statistics
from pathlib import Path

from harness import ROOT, Lab, check, run, step
from playwright.sync_api import Browser, expect

from .page import LAPTOP, TABLET, Playground

PROTOCOLS = ["raft", "paxos", "zab"]
RANDOM_SEEDS = 100

# These send a request to the native server and to the WebAssembly module, and return the response as text.
ASK_SERVER = """async (request) => {
  const options = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(request) };
  return (await fetch("api", options)).text();
}"""
ASK_MODULE = """async (request) => {
  window.engine ??= (await WebAssembly.instantiateStreaming(fetch("playground.wasm"))).instance.exports;
  const bytes = new TextEncoder().encode(JSON.stringify(request));
  const buffer = (start, count) => new Uint8Array(engine.memory.buffer, start, count);
  engine.reserve(bytes.length);
  buffer(engine.address(), engine.length()).set(bytes);
  engine.respond();
  return new TextDecoder().decode(buffer(engine.address(), engine.length()));
}"""

# No known scenario fails an assertion, so this makes the worker's first instance trap at 2 s of simulated time.
INJECT_TRAP = """() => {
  const patch = `{
    const instantiate = WebAssembly.instantiate;
    WebAssembly.instantiate = async (...parameters) => {
      WebAssembly.instantiate = instantiate;
      const { exports } = await instantiate(...parameters);
      return { exports: { ...exports, progress: () => 2e9, respond() { throw new WebAssembly.RuntimeError(); } } };
    };
  }`;
  window.Blob = class extends Blob { constructor(parts, options) { super([patch, ...parts], options); } };
}"""

# Clicks Write, and returns the milliseconds until the new request is on the screen.
TIME_WRITE = """async () => {
  const shown = () => document.querySelector(".calls").textContent;
  const [before, start] = [shown(), performance.now()];
  [...document.querySelectorAll("button")].find((it) => it.textContent === "Write").click();
  while (shown() === before) await new Promise(requestAnimationFrame);
  return performance.now() - start;
}"""


def lessons(_: Lab, chromium: Browser, urls: dict[str, str]) -> None:
    for (build, url), viewport in zip(urls.items(), (LAPTOP, TABLET)):
        with Playground(chromium, url, viewport=viewport) as tab:
            for lesson in tab.lessons():
                with step(f"{build}: {lesson['title']}"):
                    for number in tab.steps(lesson):
                        tab.check_layout(f"step {number}")
                    if "bug" in lesson:
                        with_bug, without = (tab.page.locator(".stage").nth(it) for it in (0, 1))
                        expect(with_bug.get_by_role("alert")).to_contain_text(f"The checker {lesson['checker']}")
                        expect(without).to_contain_text("Checks pass")
                    if "challenge" in lesson:
                        _solve(tab, has_timeline="lab" not in lesson)


def _solve(tab: Playground, has_timeline: bool) -> None:
    if has_timeline:
        # Waiting alone must not solve a challenge, and neither must an unrelated action.
        tab.seek()
        tab.click("Slow disk")
        tab.seek()
    expect(tab.page.get_by_text("Solved.")).to_have_count(0)
    tab.page.get_by_text("Hint", exact=True).click()
    tab.click("Show a solution")
    if has_timeline:
        tab.seek()
    expect(tab.page.get_by_text("Solved.")).to_be_visible()


def controls(_: Lab, chromium: Browser, urls: dict[str, str]) -> None:
    for build, url in urls.items():
        with Playground(chromium, url) as tab, step(f"{build}: actions replay the run, and the URL reproduces it"):
            tab.open("lesson=sandbox&protocols=raft,paxos,zab")
            tab.seek(1000)
            tab.click("Write")
            tab.seek(1500)
            tab.click("Cut all power", "Restart all")
            tab.seek(4000)
            tab.click("Read")
            tab.seek(4500)
            expect(tab.page.locator(".calls li:first-child .result")).to_have_text(["1"] * 3)
            expect(tab.page).to_have_url(re.compile("t=4500"))
            with Playground(chromium, url) as other:
                other.open(tab.page.url.partition("#")[2])
                expect(other.page.locator(".stages")).to_have_text(tab.page.text_content(".stages") or "")
        with Playground(chromium, url) as tab, step(f"{build}: the keyboard steps through a run and inspects it"):
            tab.open("lesson=sandbox&do=1s+put+n1+x+1&t=1000")
            tab.page.keyboard.press("ArrowRight")
            tab.page.get_by_role("button", name="AppendEntries from n1 to n2").press("Enter")
            expect(tab.page.locator(".inspector")).to_contain_text("prevLogIndex1")
            tab.page.get_by_role("button", name="n1, entry 2").press("Enter")
            expect(tab.page.locator(".inspector")).to_contain_text("put x=1")
            tab.button("Play").press("Space")
            expect(tab.page.locator(".calls")).to_contain_text("OK")
    with Playground(chromium, urls["wasm"]) as tab, step("wasm: after a trap, the run is repeated up to that point"):
        tab.page.evaluate(INJECT_TRAP)
        tab.open("lesson=sandbox&do=1s+put+n1+x+1,3s+put+n1+x+2")
        tab.seek()
        expect(tab.page.get_by_role("alert")).to_contain_text("The checker invariant")
        expect(tab.page.locator(".calls .result")).to_have_text(["OK"])


def links(_: Lab, chromium: Browser, urls: dict[str, str]) -> None:
    cases = {
        "nonsense": "does not name a lesson",
        "lesson=nope": "no lesson “nope”",
        "lesson=sandbox&nodes=99": "must be a number from 1 to 5",
        "lesson=sandbox&protocols=gossip": "raft, paxos and zab",
        "lesson=sandbox&bug=<b>": "Unknown bug",
        "lesson=sandbox&do=1s+explode+n1": "unknown command",
        "lesson=sandbox&do=500s+kill+n1": "at most 60 s",
        "lesson=sandbox&do=" + "1s+heal," * 101: "at most 100 commands",
        "lesson=sandbox&do=" + "x" * 9000: "too long",
        "lesson=hashing&lab=null": "settings are invalid",
        'lesson=hashing&lab={"nodes":[99],"points":1}': "1 to 8 nodes",
        "lesson=sandbox&v=0.0.1&do=1s+kill+n1": "made with version 0.0.1",
    }
    for build, url in urls.items():
        with Playground(chromium, url) as tab, step(f"{build}: {len(cases)} bad links are explained"):
            for fragment, message in cases.items():
                tab.open(fragment)
                expect(tab.page.get_by_role("alert")).to_contain_text(message)
            tab.page.get_by_role("link", name="Run it anyway").click()
            expect(tab.page.locator(".stage")).to_be_visible()


def recorded(lab: Lab, chromium: Browser, _: dict[str, str]) -> None:
    file = lab.directory / "run.html"
    for arguments, stages in (("minority-leader --protocol raft,paxos,zab", 3), ("--seed 7 --theme large", 1)):
        with step(f"`sim run {arguments} --html` writes a page that works from a file"):
            run(lab.trimaran, "sim", "run", *arguments.split(), "--html", file)
            with Playground(chromium, file.as_uri()) as tab:
                expect(tab.page.locator(".stage")).to_have_count(stages)
                tab.seek()
                expect(tab.page.locator(".logs .is-applied").first).to_be_visible()


def hashes(lab: Lab, chromium: Browser, urls: dict[str, str]) -> None:
    scenarios = [it.stem for it in sorted((ROOT / "crates/verify/sim/scenarios").glob("*.txt"))]
    source = (ROOT / "crates/verify/sim/src/params/mod.rs").read_text().partition("pub const fn word")[2]
    themes = re.findall(r'Self::\w+ => "([a-z-]+)",', source.partition("pub const fn about")[0])
    cases = [{"scenario": name, "protocol": protocol, "seed": 1} for name in scenarios for protocol in PROTOCOLS]
    # Seeds from 100 onward enable more features, such as encryption.
    cases += [
        {"theme": themes[seed % len(themes)], "protocol": PROTOCOLS[seed % 3], "seed": seed}
        for seed in range(50, 50 + RANDOM_SEEDS)
    ]
    with Playground(chromium, urls["native"]) as native, Playground(chromium, urls["wasm"]) as wasm:
        with step(f"{len(scenarios)} scenarios under each protocol and {RANDOM_SEEDS} seeds match `trimaran sim`"):
            for case in cases:
                what = [case["scenario"]] if "scenario" in case else [f"--theme={case['theme']}"]
                flags = [f"--seed={case['seed']}", f"--protocol={case['protocol']}", "--write-out=json"]
                expected = json.loads(run(lab.trimaran, "sim", "run", *what, *flags))["trace"]
                found = json.loads(wasm.page.evaluate(ASK_MODULE, {"kind": "trace", **case}))
                check(found == {"trace": expected, "passed": True}, f"{case} gives {found} instead of {expected}")
        with step("every lesson's recording is identical in both builds"):
            for lesson in (it for it in native.lessons() if "lab" not in it):
                for protocol in lesson.get("protocols", ["raft"]):
                    request = {"seed": 1, **lesson, "kind": "run", "protocol": protocol, "nodes": 3}
                    is_same = native.page.evaluate(ASK_SERVER, request) == wasm.page.evaluate(ASK_MODULE, request)
                    check(is_same, f"{lesson['id']} differs under {protocol}")


def measure(chromium: Browser, urls: dict[str, str], static: Path) -> None:
    for file in sorted(static.iterdir()):
        size, compressed = file.stat().st_size, len(gzip.compress(file.read_bytes()))
        print(f"{file.name}: {size / 1e6:.2f} MB, or {compressed / 1e6:.2f} MB with gzip")
    for build, url in urls.items():
        for protocols, at_ms in (("raft", 2000), ("raft", 50_000), ("raft,paxos,zab", 2000)):
            with Playground(chromium, url) as tab:
                tab.open(f"lesson=sandbox&protocols={protocols}&do={at_ms}ms+put+n1+y+1&t={at_ms + 500}")
                times = [tab.page.evaluate(TIME_WRITE) for _ in range(9)]
            print(f"{build}, {protocols}, at {at_ms // 1000} s: median {statistics.median(times):.0f} ms, max {max(times):.0f} ms")
