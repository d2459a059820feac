"""Two clients in one keyspace write, watch each other and contend for a lock.

One of them also holds a second lock throughout the test.
"""

import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial

from harness import check, wait_for

from . import history
from .clients import Client, repeat, retry_call
from .history import Hold

PAUSE_SECONDS = 2.0
# Longer than the pause, so that the other client requests the lock while it is held.
HOLD_SECONDS = 2.5


class Writer:
    """One client writes numbered keys without retrying. A second client reads each key back and watches all of them."""

    def __init__(self, client: Client, reader: Client) -> None:
        self.client = client
        self.reader = reader
        self.folder = client.name
        self.attempts = 0
        self.churned = 0
        self.acknowledged: list[int] = []
        self.read_back: dict[int, bytes] = {}
        self.seen = reader.watch(self.folder)

    def write(self) -> None:
        self.attempts += 1
        number = self.attempts
        self.client.put(self.folder, number, history.value_of(number))
        self.acknowledged.append(number)
        self.read_back[number] = self.reader.get(self.folder, number) or b"missing"
        self.client.churn(history.value_of(number))
        self.churned = number

    def has_passed(self, number: int) -> bool:
        """Returns true once a later write has been acknowledged, read and watched, and later transactions have run."""
        return self.churned > number and any(later > number and later in self.read_back for later in self.seen())

    def stored(self) -> dict[int, bytes]:
        return retry_call(f"the keys of {self.folder}", lambda: self.reader.get_all(self.folder))

    def verify(self) -> None:
        history.check_writes(list(self.read_back), self.read_back)
        stored = self.stored()
        history.check_writes(self.acknowledged, stored)
        wait_for(f"the watch of {self.folder} to catch up", lambda: max(stored) in self.seen())
        history.check_watch(self.acknowledged, set(stored), self.seen())


class Lock:
    """Records which client held a lock at which times."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.holds: list[Hold] = []

    @contextlib.contextmanager
    def held_by(self, client: Client) -> Iterator[None]:
        requested = time.monotonic()
        with client.lock(self.name):
            hold = Hold(client.name, requested, time.monotonic())
            self.holds.append(hold)
            yield
            hold.ended = time.monotonic()

    def take_turn(self, client: Client) -> None:
        with self.held_by(client):
            time.sleep(HOLD_SECONDS)

    def has_changed_hands(self, since: float) -> bool:
        holds = [hold for hold in self.holds if hold.began > since]
        return len({hold.client for hold in holds}) == 2 and history.is_contended(holds)


class Workload:
    """A workload, which starts out paused.

    Sessions, watches, the long-held lock and its rival stay active during a pause.
    """

    def __init__(self, keyspace: str, first: Client, second: Client) -> None:
        self.keyspace = keyspace
        self.running = threading.Event()
        self.writers = [Writer(*pair) for pair in itertools.permutations([first, second])]
        self._rival = second
        self._busy: list[threading.Lock] = []
        self._contended = Lock("contended")
        self._kept = Lock("kept")
        self._keeping = contextlib.ExitStack()
        self._keeping.enter_context(self._kept.held_by(first))
        self._keeper = self._holder()
        repeat(f"{second.name} waits", self._challenge)
        for writer in self.writers:
            self._start(f"{writer.folder} writes", writer.write)
            self._start(f"{writer.folder} locks", partial(self._contended.take_turn, writer.client))

    def _challenge(self) -> None:
        if len(self._kept.holds) == 1:
            self._kept.take_turn(self._rival)

    def _holder(self) -> str:
        return retry_call(f"the holder in {self.keyspace}", lambda: self._rival.holder(self._kept.name))

    def _start(self, name: str, action: Callable[[], None]) -> None:
        busy = threading.Lock()
        self._busy.append(busy)

        def act() -> None:
            with busy:
                if self.running.is_set():
                    action()

        repeat(name, act, PAUSE_SECONDS)

    def goals(self) -> dict[str, Callable[[], bool]]:
        """Returns named conditions that become true once each client has made further progress."""
        goals = {f"a write of {it.folder}": partial(it.has_passed, it.attempts) for it in self.writers}
        goals[f"turns at the lock in {self.keyspace}"] = partial(self._contended.has_changed_hands, time.monotonic())
        return goals

    def verify(self) -> None:
        """Checks the whole history. `running` must be cleared."""
        wait_for(f"the clients of {self.keyspace} to pause", lambda: not any(it.locked() for it in self._busy))
        for writer in self.writers:
            writer.verify()
        history.check_exclusion(self._contended.holds)
        check(self._holder() == self._keeper, f"{self._keeper} lost its lock in {self.keyspace}")
        history.check_exclusion(self._kept.holds)

    def release_kept_lock(self) -> None:
        """Releases the long-held lock, to prove that it was the only thing blocking the rival."""
        self._keeping.close()
        wait_for(f"{self._rival.name} to get the lock", lambda: len(self._kept.holds) > 1)
        history.check_exclusion(self._kept.holds)

    def summary(self) -> str:
        acknowledged = sum(len(writer.acknowledged) for writer in self.writers)
        attempts = sum(writer.attempts for writer in self.writers)
        return f"{acknowledged} of {attempts} writes acknowledged, {len(self._contended.holds)} turns at the lock"
