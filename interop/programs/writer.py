"""A client that writes continuously through the JSON gateway, and verifies that no acknowledged write is lost."""

import http.client
import itertools
import json
import threading
from collections.abc import Callable

from harness import Failure, check, encoded, fetch, wait_for

PAUSE_SECONDS = 0.05


class Writer:
    """Writes a new key to each of `urls` in turn, on a background thread, for the duration of a `with` block.

    `post` sends a request, and can be replaced to add TLS or credentials.
    """

    def __init__(self, urls: list[str], post: Callable[[str, object], str] = fetch) -> None:
        self.acknowledged: list[str] = []
        self._urls, self._post, self._stop = urls, post, threading.Event()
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
                self._post(f"{url}/v3/kv/put", {"key": key, "value": key})
            except (Failure, OSError, http.client.HTTPException):
                # The outcome is unknown, so the key may or may not exist.
                continue
            self.acknowledged.append(key)

    def wait_for_progress(self) -> None:
        """Waits until several more writes have been acknowledged."""
        goal = len(self.acknowledged) + 10
        wait_for("more writes to be acknowledged", lambda: len(self.acknowledged) >= goal)

    def verify(self, urls: list[str] | None = None) -> None:
        """Checks that the cluster accepts writes, and that every node in `urls` returns all acknowledged ones."""
        self.wait_for_progress()
        self.verify_keys(list(self.acknowledged), urls or self._urls)

    def verify_keys(self, keys: list[str], urls: list[str]) -> None:
        """Checks that every node in `urls` returns `keys`, which must be a subset of the acknowledged ones."""
        request = {"key": encoded("writer/"), "range_end": encoded("writer0")}
        for url in urls:
            response = json.loads(wait_for(f"a read from {url}", lambda: self._post(f"{url}/v3/kv/range", request)))
            lost = set(keys) - {it["key"] for it in response.get("kvs", []) if it["value"] == it["key"]}
            check(not lost, f"{url} is missing {len(lost)} of {len(keys)} acknowledged writes")
