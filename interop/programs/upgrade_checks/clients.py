"""A common interface for etcdctl, kazoo and py-consul: numbered keys in a folder, a watch on them, and locks."""

import base64
import contextlib
import importlib
import json
import logging
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, Protocol

from harness import Failure, Lab, check, run, wait_for
from zookeeper_checks import kazoo_client

# The session TTL. Sessions must not expire during the test, even while all members restart on a slow machine.
SESSION_SECONDS = 40
RETRY_SECONDS = 0.5
CHURN_BYTES = 2_000
log = logging.getLogger("clients")


def install(lab: Lab) -> None:
    kazoo_client.install(lab)
    # kazoo needs pure-sasl for SASL logins.
    for package, version, module in [("py-consul", "1.8.0", "consul"), ("pure-sasl", "0.6.2", "puresasl")]:
        directory = lab.installed / package
        if not (directory / module).exists():
            print(f"installing {package}", flush=True)
            run(sys.executable, "-m", "pip", "install", "--target", directory, f"{package}=={version}")
        sys.path.insert(0, str(directory))
    handler = logging.FileHandler(lab.logs / "clients.log")
    handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
    log.addHandler(handler)


def repeat(name: str, action: Callable[[], object], pause_seconds: float = RETRY_SECONDS) -> None:
    """Repeats an action in the background. Calls may fail while members are down, so errors are only logged."""

    def loop() -> None:
        while True:
            try:
                action()
            except Exception as error:
                log.warning("%s: %s", name, repr(error)[-300:])
            time.sleep(pause_seconds)

    threading.Thread(target=loop, daemon=True).start()


def number_of(key: str) -> int:
    return int(key.rpartition("/")[2])


class Client(Protocol):
    name: str

    def put(self, folder: str, number: int, value: bytes) -> None: ...

    def churn(self, value: bytes) -> None:
        """Overwrites and deletes other keys in transactions, one of which fails. Replica hashes verify the result."""

    def get(self, folder: str, number: int) -> bytes | None:
        """Reads a key. Like `get_all`, the read is linearizable."""

    def get_all(self, folder: str) -> dict[int, bytes]: ...

    def watch(self, folder: str) -> Callable[[], list[int]]:
        """Opens a watch. Returns a function that lists the keys reported so far, in order."""

    def lock(self, name: str) -> contextlib.AbstractContextManager[object]: ...

    def holder(self, name: str) -> str:
        """Returns an identifier for the session that holds the lock."""


class Listings:
    """Converts a watch's successive listings into events. A key that disappears and returns shows up as a duplicate."""

    def __init__(self) -> None:
        self.seen: list[int] = []
        self._last: set[int] = set()

    def add(self, keys: list[str]) -> None:
        numbers = set(map(number_of, keys))
        self.seen.extend(sorted(numbers - self._last))
        self._last = numbers


class Etcd:
    """An etcdctl client, with one process per watch and lock.

    Writes authenticate with the password in `login`. All other requests use a certificate.
    """

    def __init__(self, lab: Lab, name: str, flags: list[str], login: str) -> None:
        self.lab = lab
        self.name = name
        self.login = login
        self.command = ["etcdctl", "--dial-timeout=20s", "--command-timeout=20s", *flags]

    def put(self, folder: str, number: int, value: bytes) -> None:
        run(*self.command, f"--user={self.login}", "put", f"{folder}/{number}", input=value.decode())

    def churn(self, value: bytes) -> None:
        text = value[:CHURN_BYTES].decode()
        writes = f"put churn/kept {text}\nput churn/next {text}\n"
        run(*self.command, "txn", input=f'ver("churn/next") = "0"\n\n{writes}\ndel churn/next\n\n')

    def _range(self, *words: str) -> list[Any]:
        return json.loads(run(*self.command, "get", "--write-out=json", *words)).get("kvs", [])

    @staticmethod
    def _number(pair: Any) -> int:
        return number_of(base64.b64decode(pair["key"]).decode())

    def get(self, folder: str, number: int) -> bytes | None:
        pairs = self._range(f"{folder}/{number}")
        return base64.b64decode(pairs[0]["value"]) if pairs else None

    def get_all(self, folder: str) -> dict[int, bytes]:
        return {self._number(it): base64.b64decode(it["value"]) for it in self._range("--prefix", f"{folder}/")}

    def watch(self, folder: str) -> Callable[[], list[int]]:
        process = self.lab.start(f"{self.name}-watch", [*self.command, "watch", "--rev=1", "--prefix", f"{folder}/"])

        def seen() -> list[int]:
            check(process.is_running(), f"the watch of {self.name} ended")
            return [number_of(line) for line in process.output().splitlines() if line.startswith(f"{folder}/")]

        return seen

    @contextlib.contextmanager
    def lock(self, name: str) -> Iterator[None]:
        process = self.lab.start(f"{self.name}-{name}", [*self.command, "lock", f"--ttl={SESSION_SECONDS}", name])
        while f"\n{name}/" not in f"\n{process.own_output()}":
            check(process.is_running(), process.own_output())
            time.sleep(0.1)
        yield
        process.stop()

    def holder(self, name: str) -> str:
        pairs = self._range("--prefix", f"{name}/")
        return str(min(pairs, key=lambda pair: pair["create_revision"], default="nobody"))


class ZooKeeper:
    """A kazoo client with one session. `options` are passed to `KazooClient`."""

    def __init__(self, name: str, hosts: list[str], **options: object) -> None:
        self.name = name
        kazoo = importlib.import_module("kazoo.client")
        retry = {"max_tries": -1, "max_delay": 1}
        self.kazoo = kazoo.KazooClient(hosts, SESSION_SECONDS, connection_retry=retry, command_retry=retry, **options)
        self.kazoo.start(120)

    def put(self, folder: str, number: int, value: bytes) -> None:
        self.kazoo.create(f"/{folder}/{number}", value)

    def churn(self, value: bytes) -> None:
        self.kazoo.ensure_path("/churn")
        for deleted in ("/churn/missing", "/churn/next"):
            transaction = self.kazoo.transaction()
            transaction.set_data("/churn", value[:CHURN_BYTES])
            transaction.create("/churn/next")
            transaction.delete(deleted)
            has_failed = any(isinstance(result, Exception) for result in transaction.commit())
            check(has_failed == (deleted == "/churn/missing"), f"the multi that deletes {deleted} returned the wrong result")

    def get(self, folder: str, number: int) -> bytes | None:
        path = f"/{folder}/{number}"
        self.kazoo.sync(path)
        return self.kazoo.get(path)[0] if self.kazoo.exists(path) else None

    def _children(self, folder: str) -> list[str]:
        # Without a timeout, the call would wait for a connection forever.
        self.kazoo.sync_async(f"/{folder}").get(timeout=SESSION_SECONDS)
        return self.kazoo.get_children(f"/{folder}")

    def get_all(self, folder: str) -> dict[int, bytes]:
        calls = {int(child): self.kazoo.get_async(f"/{folder}/{child}") for child in self._children(folder)}
        return {number: call.get(timeout=SESSION_SECONDS)[0] for number, call in calls.items()}

    def watch(self, folder: str) -> Callable[[], list[int]]:
        listings = Listings()
        self.kazoo.ensure_path(f"/{folder}")
        self.kazoo.ChildrenWatch(f"/{folder}", listings.add)
        return listings.seen.copy

    @contextlib.contextmanager
    def lock(self, name: str) -> Iterator[None]:
        lock = self.kazoo.Lock(f"/{name}")
        check(lock.acquire(), "the lock was not acquired")
        yield
        lock.release()

    def holder(self, name: str) -> str:
        return min(self._children(name), key=lambda child: child.rpartition("__")[2], default="nobody")


class Consul:
    """A py-consul client with one session, which has a TTL and is tied to the agent's `serfHealth` check."""

    def __init__(self, name: str, host: str, token: str) -> None:
        self.name = name
        self.api = importlib.import_module("consul").Consul(host, 8500, token=token, consistency="consistent")
        self.api.http.session.trust_env = False
        # py-consul does not send the token with transactions.
        self.api.http.session.headers["X-Consul-Token"] = token
        self.session = retry_call("a session", lambda: self.api.session.create(ttl=SESSION_SECONDS, lock_delay=0))
        repeat(f"{name} renews", lambda: self.api.session.renew(self.session), pause_seconds=5)

    def put(self, folder: str, number: int, value: bytes) -> None:
        check(self.api.kv.put(f"{folder}/{number}", value), "the write was rejected")

    def churn(self, value: bytes) -> None:
        text = base64.b64encode(value[:CHURN_BYTES]).decode()
        writes = [{"KV": {"Verb": "set", "Key": key, "Value": text}} for key in ("churn/kept", "churn/tree/next")]
        writes.append({"KV": {"Verb": "delete-tree", "Key": "churn/tree/"}})
        self.api.txn.put(writes)
        try:
            self.api.txn.put([*writes, {"KV": {"Verb": "check-not-exists", "Key": "churn/kept"}}])
        except Exception as error:
            check("409" in str(error), str(error))
        else:
            raise Failure("a transaction succeeded even though its check should fail")

    def get(self, folder: str, number: int) -> bytes | None:
        _, entry = self.api.kv.get(f"{folder}/{number}")
        return entry and entry["Value"]

    def get_all(self, folder: str) -> dict[int, bytes]:
        _, entries = self.api.kv.get(f"{folder}/", recurse=True)
        return {number_of(entry["Key"]): entry["Value"] for entry in entries or []}

    def watch(self, folder: str) -> Callable[[], list[int]]:
        listings = Listings()
        index = None

        def query() -> None:
            nonlocal index
            # The wait time is longer than the test's timeout, so a missed change cannot be masked by the query
            # expiring.
            index, keys = self.api.kv.get(f"{folder}/", keys=True, index=index, wait="10m")
            listings.add(keys or [])

        repeat(f"{self.name} watches", query, pause_seconds=0.1)
        return listings.seen.copy

    @contextlib.contextmanager
    def lock(self, name: str) -> Iterator[None]:
        while not retry_call("an attempt to lock", lambda: self.api.kv.put(name, self.name, acquire=self.session)):
            index, entry = self.api.kv.get(name)
            if entry and entry.get("Session"):
                self.api.kv.get(name, index=index, wait="10s")
        yield
        retry_call("the release", lambda: self.api.kv.put(name, self.name, release=self.session))

    def holder(self, name: str) -> str:
        _, entry = self.api.kv.get(name)
        return f"{entry.get('Session')} {entry['LockIndex']}"


def retry_call(what: str, call: Callable[[], Any]) -> Any:
    """Retries a call until it gets any response, so that an incorrect response is never masked by a later one."""

    def attempt() -> list[Any]:
        try:
            return [call()]
        except Exception as error:
            log.warning("%s: %s", what, repr(error)[-300:])
            raise Failure(repr(error)) from error

    return wait_for(what, attempt)[0]
