#!/usr/bin/env python3
"""Records a real `trimaran dev` session as an animated SVG, for the README.

Usage: docs/pictures/record.py BINARY > docs/pictures/first-minute.svg

The output and its timing come from the binary, which needs the default ports. Only the typing and
the pauses for reading are added. Viewers that do not animate show the final screen.
"""

import os
import subprocess
import sys
import tempfile
import time
from html import escape

COMMANDS = [
    "trimaran dev -d",
    "trimaran put greeting hello",
    "trimaran dev kill leader",
    "trimaran get greeting",
]
SECONDS_PER_KEY = 0.05
READING_SECONDS = 1.5
FINAL_SECONDS = 12
CHARACTER_WIDTH = 8.45
LINE_HEIGHT = 19
MARGIN = 18


def record(binary):
    """Returns a list of (seconds, is_command, text), one for each line on the screen."""
    lines = []
    clock = 0.5
    with tempfile.TemporaryDirectory() as home:
        environment = {"HOME": home, "PATH": os.environ["PATH"], "LANG": "C.UTF-8"}
        try:
            for command in COMMANDS:
                lines.append((clock, True, command))
                clock += SECONDS_PER_KEY * len(command) + 0.3
                start = time.monotonic()
                with subprocess.Popen(
                    [binary, *command.split()[1:]],
                    env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                ) as process:
                    for text in process.stdout:
                        lines.append((clock + time.monotonic() - start, False, text.rstrip().replace(home, "~")))
                if process.returncode != 0:
                    sys.exit(f"`{command}` failed: {lines[-1][2]}")
                clock += time.monotonic() - start + READING_SECONDS
        finally:
            subprocess.run([binary, "dev", "stop"], env=environment, stdout=subprocess.DEVNULL, check=False)
    return lines


def draw(lines):
    duration = lines[-1][0] + FINAL_SECONDS
    width = round(2 * MARGIN + CHARACTER_WIDTH * max(len(text) + 2 for _, _, text in lines))
    height = 2 * MARGIN + LINE_HEIGHT * len(lines)

    def appearing(seconds):
        return (
            f'<animate attributeName="visibility" values="hidden;visible" calcMode="discrete" '
            f'keyTimes="0;{seconds / duration:.4f}" dur="{duration:.1f}s" repeatCount="indefinite"/>'
        )

    print(f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">')
    print("<style>text { font: 14px ui-monospace, Menlo, Consolas, 'DejaVu Sans Mono', monospace; white-space: pre }</style>")
    print('<rect width="100%" height="100%" rx="8" fill="#161b22"/>')
    for row, (seconds, is_command, text) in enumerate(lines):
        if is_command:
            keys = [
                f"<tspan>{escape(key)}{appearing(seconds + SECONDS_PER_KEY * (index + 1))}</tspan>"
                for index, key in enumerate(text)
            ]
            colour, content = "#79c0ff", "$ " + "".join(keys)
        else:
            colour, content = "#7ee787" if "writes accepted" in text else "#e6edf3", escape(text)
        y = MARGIN + LINE_HEIGHT * row + 14
        print(f'<text x="{MARGIN}" y="{y}" fill="{colour}" xml:space="preserve">{content}{appearing(seconds)}</text>')
    print("</svg>")


if __name__ == "__main__":
    draw(record(os.path.abspath(sys.argv[1])))
