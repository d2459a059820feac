"""Checks the histories reported by the clients and replicas. `test` verifies that each checker rejects bad input."""

import hashlib
import itertools
import math
from collections.abc import Callable
from dataclasses import dataclass, replace

from harness import Failure, check

# The prefix of every value, which makes it possible to search for plaintext in data files.
MARK = "plaintext-of-"


@dataclass
class Hold:
    """An interval in which a client held a lock. It starts after the lock is granted and ends before its release."""

    client: str
    requested: float
    began: float
    ended: float = math.inf


@dataclass(frozen=True)
class Replica:
    """The state of one group on one member."""

    group: int
    index: int
    revision: int
    hash: str


def value_of(number: int) -> bytes:
    """Returns the value for a client's write. Values of 1 KiB or more are kept on disk, in separate files."""
    size = 300_000 if number % 16 == 1 else 8_000 if number % 3 == 0 else 20
    return f"{MARK}{hashlib.shake_128(str(number).encode()).hexdigest(size // 2)}".encode()


def check_writes(acknowledged: list[int], stored: dict[int, bytes]) -> None:
    """Checks that no acknowledged write was lost. A write with an unknown outcome may or may not be stored."""
    check(acknowledged, "no write was acknowledged")
    lost = [number for number in acknowledged if number not in stored]
    check(not lost, f"acknowledged writes are lost: {lost}")
    wrong = [number for number, value in stored.items() if value != value_of(number)]
    check(not wrong, f"these writes have wrong values: {wrong}")


def check_watch(acknowledged: list[int], stored: set[int], seen: list[int]) -> None:
    """Checks a watch's events. Only acknowledged writes must be in order, since the others may take effect late."""
    check(seen, "the watch has seen nothing")
    check(stored <= set(seen), f"the watch has gaps: {stored - set(seen)}")
    check(set(seen) <= stored, f"the watch has seen writes that are not stored: {set(seen) - stored}")
    check(len(seen) == len(stored), f"the watch has duplicates: {seen}")
    check([number for number in seen if number in acknowledged] == acknowledged, f"the watch is out of order: {seen}")


def check_exclusion(holds: list[Hold]) -> None:
    check(holds, "the lock was never held")
    for first, second in itertools.pairwise(sorted(holds, key=lambda hold: hold.began)):
        check(first.ended <= second.began, f"the lock had two holders: {first} and {second}")


def is_contended(holds: list[Hold]) -> bool:
    """Returns true if any client had to wait for another one."""
    return any(second.requested < first.ended for first, second in itertools.pairwise(holds))


def check_replicas(replicas: list[Replica]) -> None:
    check(len(replicas) == 3, f"a replica is missing: {replicas}")
    check(len(set(replicas)) == 1, f"the replicas differ: {replicas}")


def check_written(earlier: Replica, later: Replica) -> None:
    """Checks that a replica changed. Matching hashes prove nothing if a group is idle or the hash ignores the data."""
    check(later.revision > earlier.revision and later.hash != earlier.hash, f"{earlier} is unchanged in {later}")


def _rejects(reason: str, checker: Callable[..., None], *history: object) -> None:
    try:
        checker(*history)
    except Failure as failure:
        check(reason in str(failure), f"expected `{reason}`, got `{failure}`")
        return
    raise Failure(f"{checker.__name__} accepts {history}")


def test() -> None:
    stored = {2: value_of(2), 4: value_of(4)}
    check_writes([2], stored)
    _rejects("no write", check_writes, [], {})
    _rejects("lost", check_writes, [2, 3, 4], stored)
    _rejects("wrong values", check_writes, [2], {2: value_of(4)})

    check_watch([1, 3], {1, 2, 3}, [1, 3, 2])
    _rejects("nothing", check_watch, [], set(), [])
    _rejects("gaps", check_watch, [1, 3], {1, 2, 3}, [1, 3])
    _rejects("not stored", check_watch, [1], {1}, [1, 2])
    _rejects("duplicates", check_watch, [1, 2], {1, 2}, [1, 1, 2])
    _rejects("order", check_watch, [1, 2], {1, 2}, [2, 1])

    first = Hold("a", requested=0, began=1, ended=3)
    second = Hold("b", requested=2, began=4, ended=5)
    check_exclusion([first, second])
    _rejects("never held", check_exclusion, [])
    _rejects("two holders", check_exclusion, [first, replace(second, began=2)])
    _rejects("two holders", check_exclusion, [replace(first, ended=math.inf), second])
    check(is_contended([first, second]), "waiting does not count as contention")
    check(not is_contended([first, replace(second, requested=4)]), "taking turns counts as contention")

    replica = Replica(group=1, index=9, revision=5, hash="aa")
    check_replicas([replica] * 3)
    _rejects("missing", check_replicas, [replica] * 2)
    _rejects("differ", check_replicas, [replica, replica, replace(replica, hash="ab")])
    check_written(replica, replace(replica, revision=6, hash="ab"))
    _rejects("unchanged", check_written, replica, replace(replica, revision=6))
    _rejects("unchanged", check_written, replica, replace(replica, hash="ab"))
