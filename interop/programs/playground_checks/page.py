"""Operates the playground page as a learner would."""

import json
from collections.abc import Iterator
from typing import Any

from harness import check
from playwright.sync_api import Browser, Locator, expect

LAPTOP, TABLET = {"width": 1366, "height": 860}, {"width": 820, "height": 1180}

# Returns the elements whose content does not fit, and the parts of a picture that leave their card.
FIND_CLIPPED = """() => {
  const overflows = (it) => it.scrollWidth > it.clientWidth + 1 || (it.matches(".entry") && it.scrollHeight > it.clientHeight + 1);
  const escapes = (it) => {
    const [inner, outer] = [it, it.closest(".card")].map((element) => element.getBoundingClientRect());
    return inner.left < outer.left || inner.right > outer.right || inner.top < outer.top || inner.bottom > outer.bottom;
  };
  const all = (selector) => [...document.querySelectorAll(selector)];
  return [...all("html, .card, button.entry, .button, .split span").filter(overflows), ...all(".cluster text").filter(escapes)]
    .map((it) => `${it.tagName} ${it.textContent.slice(0, 40)}`);
}"""


class Playground:
    """A tab that fails the test on any script error, or on a request to another site."""

    def __init__(self, chromium: Browser, url: str, **options: Any) -> None:
        self.url, self.problems = url, list[str]()
        self.context = chromium.new_context(**{"viewport": LAPTOP, **options})
        self.page = self.context.new_page()
        self.page.on("pageerror", lambda error: self.problems.append(str(error.stack or error)))
        self.page.on("request", lambda it: it.url.removeprefix("blob:").startswith(url) or self.problems.append(it.url))
        self.page.goto(url)

    def __enter__(self) -> Playground:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        if kind:
            print(f"--- the page at {self.page.url}\n{self.page.inner_text('body')[:3000]}", flush=True)
        self.context.close()
        check(not self.problems, "the browser reported:\n" + "\n".join(self.problems[:10]))

    def lessons(self) -> list[dict[str, Any]]:
        return list(json.loads(self.page.text_content("#data") or "")["lessons"])

    def open(self, fragment: str) -> None:
        self.page.goto(f"{self.url}#")
        expect(self.page.locator(".hero")).to_be_visible()
        self.page.goto(f"{self.url}#{fragment}")
        expect(self.page.locator(".workspace, .home .notice")).to_be_visible()

    def settle(self) -> None:
        """Waits until the page shows the result of the last input."""
        next_frame = "() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))"
        self.page.evaluate(next_frame)
        self.page.wait_for_function("() => !document.querySelector('header [role=status]')")
        self.page.evaluate(next_frame)

    def button(self, name: str) -> Locator:
        return self.page.get_by_role("button", name=name, exact=True)

    def click(self, *names: str) -> None:
        for name in names:
            self.button(name).click()
            self.settle()

    def seek(self, ms: int | None = None) -> None:
        """Moves the playhead, by default to the end."""
        slider = self.page.get_by_role("slider")
        slider.fill(str(int(slider.get_attribute("max") or 0) // 1000 * 1000 if ms is None else ms * 1000))
        self.settle()

    def steps(self, lesson: dict[str, Any]) -> Iterator[int]:
        """Opens a lesson and yields at the end of each step, including the challenge or conclusion."""
        self.open(f"lesson={lesson['id']}")
        count = len(lesson["steps"]) + 1
        for number in range(1, count + 1):
            expect(self.page.locator(".progress")).to_have_attribute("aria-label", f"Step {number} of {count}")
            yield number
            if number < count:
                self.click("Next")
                # Playback may reach the end of a short step by itself at any moment, so look and click atomically.
                self.page.evaluate("() => [...document.querySelectorAll('button')].find((it) => it.textContent === 'Skip')?.click()")
                self.settle()

    def check_layout(self, what: str) -> None:
        clipped = self.page.evaluate(FIND_CLIPPED)
        check(not clipped, f"{what} cuts off: {clipped}")
