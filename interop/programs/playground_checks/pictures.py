"""Takes screenshots of the playground, and records the README's animation."""

import io
from pathlib import Path

from PIL import Image
from playwright.sync_api import Browser

from .page import LAPTOP, TABLET, Playground

FRAME_MS = 110
# The parts of the lesson `minority` to record: the first and last time, and the time per frame, in milliseconds.
SCENES = [(1480, 1660, 12), (2490, 2900, 12), (3595, 3770, 12), (5100, 5320, 12)]
PAUSE_FRAMES = 14


def screenshots(chromium: Browser, url: str, directory: Path) -> None:
    """Captures every step on a laptop in the light theme, and on a tablet in the dark theme."""
    directory.mkdir(parents=True, exist_ok=True)
    for device, viewport, theme in (("laptop", LAPTOP, "light"), ("tablet", TABLET, "dark")):
        with Playground(chromium, url, viewport=viewport, color_scheme=theme) as tab:
            tab.page.screenshot(path=directory / f"{device}-home.png", full_page=True)
            for lesson in tab.lessons():
                for number in tab.steps(lesson):
                    tab.page.screenshot(path=directory / f"{device}-{lesson['id']}-{number}.png", full_page=True)


def animation(chromium: Browser, url: str, file: Path) -> None:
    frames, durations = [], []
    with Playground(chromium, url, viewport={"width": 1180, "height": 800}) as tab:
        tab.open("lesson=minority")
        box = tab.page.locator(".legend").bounding_box()
        clip = {"x": 0, "y": 54, "width": 1180, "height": box["y"] + box["height"] - 46}
        for first, last, stride in SCENES:
            for ms in range(first, last, stride):
                tab.seek(ms)
                tab.page.get_by_role("slider").blur()
                frames.append(Image.open(io.BytesIO(tab.page.screenshot(clip=clip))).convert("RGB"))
                durations.append(FRAME_MS)
            durations[-1] *= PAUSE_FRAMES
    # With a shared palette, each frame only has to store the pixels that changed.
    palette = frames[-1].quantize(96, method=Image.Quantize.MAXCOVERAGE)
    first, *others = (frame.quantize(palette=palette, dither=Image.Dither.NONE) for frame in frames)
    first.save(file, save_all=True, append_images=others, duration=durations, loop=0, optimize=True)
    print(f"wrote {file}: {len(frames)} frames, {file.stat().st_size // 1000} kB")
