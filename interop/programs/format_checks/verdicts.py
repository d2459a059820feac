"""Generates random choices for the comparisons, and reports their results."""

import collections
import random
from collections.abc import Sequence
from dataclasses import dataclass

from harness import check

DIFFERENCES_SHOWN = 10
# The servers and commands under test must not find, or be found by, other servers on this machine.
ISOLATED = {"TRIMARAN_SOCKET": "off"}


class Dice(random.Random):
    """The source of the choices for one input."""

    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def mostly[T](self, usual: Sequence[T], rare: Sequence[T], probability: float) -> T:
        """Chooses from `rare` with the given probability, and otherwise from `usual`."""
        return self.choice(rare if self.chance(probability) else usual)


@dataclass(frozen=True)
class Verdict:
    """What we made of one input, and what we should have made of it. `kind` groups inputs in the summary."""

    seed: int
    text: str | bytes
    kind: str
    ours: object
    expected: object


def report(verdicts: list[Verdict]) -> None:
    """Prints how many inputs there were of each kind, and fails with the shortest ones that we misread."""
    for kind, count in collections.Counter(it.kind for it in verdicts).most_common():
        print(f"{count:7} {kind}")
    wrong = sorted((it for it in verdicts if it.ours != it.expected), key=lambda it: len(it.text))
    for it in wrong[:DIFFERENCES_SHOWN]:
        print(f"seed {it.seed}, {it.kind}: {it.text!r}\n  ours:     {it.ours!r}\n  expected: {it.expected!r}")
    check(not wrong, f"{len(wrong)} of {len(verdicts)} inputs are read differently")
