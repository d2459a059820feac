"""Generates random requests over a small tree, so that they often hit existing znodes, versions and watches."""

import random
from typing import Any

from .servers import SUPER_USER, digest
from .wire import Request

USERS = ["alice:one", "bob:two"]
OPEN = [(31, "world", "anyone")]
IDS = [
    ("world", "anyone"),
    ("auth", ""),
    ("ip", "127.0.0.1"),
    ("ip", "127.0.0.0/8"),
    ("ip", "10.0.0.0/8"),
    *(("digest", digest(user)) for user in USERS),
]
INVALID_IDS = [("world", "nobody"), ("digest", "alice"), ("ip", "localhost"), ("ip", "10.0.0.0/33"), ("unknown", "x")]
ILLEGAL_SUFFIXES = ["/", "//a", "/.", "/..", "/a/", "/a/../b", "/a\0", "/\x01", "/\x7f", "/\ue000", "/\ufff0"]
CONTAINER, TTL, TTL_SEQUENTIAL = 4, 5, 6
# Long enough that no znode expires during a run.
TTL_MS = 3_600_000

WEIGHTS = {
    "create": 14,
    "create2": 10,
    "createContainer": 2,
    "createTTL": 3,
    "delete": 9,
    "setData": 10,
    "setACL": 4,
    "multi": 10,
    "exists": 7,
    "getData": 7,
    "getACL": 4,
    "getChildren": 4,
    "getChildren2": 4,
    "multiRead": 3,
    "getEphemerals": 2,
    "getAllChildrenNumber": 2,
    "sync": 1,
    "whoAmI": 1,
    "auth": 2,
    "addWatch": 5,
    "checkWatches": 3,
    "removeWatches": 3,
    "setWatches": 1,
    "setWatches2": 1,
    "close": 1,
}
IN_MULTI = ["create", "create2", "createContainer", "createTTL", "delete", "setData", "setData", "check"]


class Generator(random.Random):
    """Generates the requests for one sequence, all under `root`. The caller appends created paths to `created`."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.root = f"/compare-{seed}"
        self.created: list[str] = []

    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def legal_path(self, existing: float = 0.7) -> str:
        if self.created and self.chance(existing):
            return self.choice(self.created[-8:])
        depth = self.choice([1, 1, 1, 2, 2, 3])
        return "/".join([self.root, *self.choices(["a", "b", "é"], [4, 3, 1], k=depth)])

    def path(self, existing: float = 0.7) -> str:
        if self.chance(0.03):
            return "relative" if self.chance(0.1) else self.root + self.choice(ILLEGAL_SUFFIXES)
        return self.legal_path(existing)

    def watched_path(self) -> str:
        return self.root if self.chance(0.2) else self.path()

    def data(self) -> str | None:
        return self.choice([None, "", "x", f"value {self.randrange(1000)}"])

    def version(self) -> int:
        return self.choice([-1, -1, -1, -1, -1, 0, 0, 0, 1, 2, -2])

    def acl(self, is_open: float) -> list[Any]:
        if self.chance(is_open):
            return OPEN
        ids = self.choices(IDS + INVALID_IDS if self.chance(0.2) else IDS, k=self.choice([0, 1, 1, 1, 2, 2, 3]))
        return [(self.choice([31, 31, self.randrange(32)]), *it) for it in ids]

    def create_fields(self, name: str) -> tuple[Any, ...]:
        path, data, acl = self.path(existing=0.05), self.data(), self.acl(is_open=0.75)
        if name == "createContainer":
            # Containers never get children, because it is unspecified when an empty container is deleted.
            return f"{path}/container", data, acl, CONTAINER
        if name == "createTTL":
            ttl_ms = self.choice([0, -1, 1 << 40]) if self.chance(0.1) else TTL_MS
            return path, data, acl, self.choice([TTL, TTL_SEQUENTIAL]), ttl_ms
        return path, data, acl, self.choice([TTL, 7, -1]) if self.chance(0.02) else self.choice([0, 0, 0, 0, 1, 2, 3])

    def fields(self, name: str) -> tuple[Any, ...]:
        match name:
            case "create" | "create2" | "createContainer" | "createTTL":
                return self.create_fields(name)
            case "delete":
                return self.choice(["/", "/zookeeper"]) if self.chance(0.02) else self.path(), self.version()
            case "check":
                return self.path(), self.version()
            case "setData":
                return self.path(), self.data(), self.version()
            case "setACL":
                return self.path(), self.acl(is_open=0.3), self.version()
            case "multi":
                return ([(it, *self.fields(it)) for it in self.choices(IN_MULTI, k=self.randrange(4))],)
            case "multiRead":
                names = self.choices(["getData", "getChildren"], k=self.randrange(4))
                return ([(it, self.path(), False) for it in names],)
            case "exists" | "getData" | "getChildren" | "getChildren2":
                return self.watched_path(), self.chance(0.6)
            case "getACL" | "getAllChildrenNumber" | "sync":
                return (self.watched_path(),)
            case "getEphemerals":
                return (self.choice(["/", self.root, self.path(), self.legal_path()[:-1]]),)
            case "auth":
                return 0, "digest", SUPER_USER if self.chance(0.1) else self.choice(USERS)
            case "addWatch":
                return self.watched_path(), self.randrange(2)
            case "checkWatches" | "removeWatches":
                return self.watched_path(), self.randint(1, 5)
            case "setWatches" | "setWatches2":
                # Instead of a zxid, the first field is the number of steps since the session saw that zxid.
                lists = 3 if name == "setWatches" else 5
                paths = (sorted({self.legal_path() for _ in range(self.randrange(3))}) for _ in range(lists))
                return self.randrange(20), *paths
        return ()

    def request(self) -> Request:
        [name] = self.choices(list(WEIGHTS), list(WEIGHTS.values()))
        return name, *self.fields(name)
