"""A client that writes continuously through the JSON gateway, and verifies that no acknowledged write is lost."""

from __future__ import annotations

import http.client
import itertools
import json
import threading

from harness import Failure, check, encoded, fetch, wait_for

PAUSE_SECONDS = 0.05


class Writer:
    """Writes a new key to each of `urls` in turn, on a background thread, for the duration of a `with` block."""

    def __init__(self, urls: list[str]) -> None:
        self.acknowledged: list[str] = []
        self._urls, self._stop = urls, threading.Event()
        self._thread = threading.Thread(target=self._write)

    def __enter__(self) -> Writer:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def _write(self) -> None:
        for number, url in enumerate(itertools.cycle(self._urls)):
            if self._stop.wait(PAUSE_SECONDS):
                return
            key = encoded(f"writer/{number}")
            try:
                fetch(f"{url}/v3/kv/put", {"key": key, "value": key})
            except (Failure, OSError, http.client.HTTPException):
                # The outcome is unknown, so the key may or may not exist.
                continue
            self.acknowledged.append(key)

    def wait_for_progress(self) -> None:
        """Waits until several more writes have been acknowledged."""
        goal = len(self.acknowledged) + 10
        wait_for("more writes to be acknowledged", lambda: len(self.acknowledged) >= goal)

    def verify(self) -> None:
        """Checks that the cluster accepts writes, and that every node returns all acknowledged ones."""
        self.wait_for_progress()
        expected, request = set(self.acknowledged), {"key": encoded("writer/"), "range_end": encoded("writer0")}
        for url in self._urls:
            response = json.loads(wait_for(f"a read from {url}", lambda: fetch(f"{url}/v3/kv/range", request)))
            lost = expected - {it["key"] for it in response.get("kvs", []) if it["value"] == it["key"]}
            check(not lost, f"{url} is missing {len(lost)} of {len(expected)} acknowledged writes")
