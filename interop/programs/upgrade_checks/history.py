"""Judges what the clients and the replicas have reported. `test` shows each checker bad histories."""

from __future__ import annotations

import hashlib
import itertools
import math
from collections.abc import Callable
from dataclasses import dataclass, replace

from harness import Failure, check

# Every value begins with this, so that a search finds it in files that are not encrypted.
MARK = "plaintext-of-"


@dataclass
class Hold:
    """One turn at a lock, by the clock of this process. It begins after the grant, and ends before the release."""

    client: str
    asked: float
    began: float
    ended: float = math.inf


@dataclass(frozen=True)
class Replica:
    """The state of one group at one member."""

    group: int
    index: int
    revision: int
    hash: str


def value_of(number: int) -> bytes:
    """The value of a client's write. Values of 1 KiB or more stay on disk, and have their own files."""
    size = 300_000 if number % 16 == 1 else 8_000 if number % 3 == 0 else 20
    return f"{MARK}{hashlib.shake_128(str(number).encode()).hexdigest(size // 2)}".encode()


def check_writes(acknowledged: list[int], stored: dict[int, bytes]) -> None:
    """A write with an unknown outcome may be stored or not."""
    check(acknowledged, "no write was acknowledged")
    lost = [number for number in acknowledged if number not in stored]
    check(not lost, f"acknowledged writes are lost: {lost}")
    wrong = [number for number, value in stored.items() if value != value_of(number)]
    check(not wrong, f"these writes have wrong values: {wrong}")


def check_watch(acknowledged: list[int], stored: set[int], seen: list[int]) -> None:
    """A write with an unknown outcome may take effect after later ones, so only the others have an order."""
    check(seen, "the watch has seen nothing")
    check(stored <= set(seen), f"the watch has gaps: {stored - set(seen)}")
    check(set(seen) <= stored, f"the watch has seen writes that are not stored: {set(seen) - stored}")
    check(len(seen) == len(stored), f"the watch has duplicates: {seen}")
    check([number for number in seen if number in acknowledged] == acknowledged, f"the watch is out of order: {seen}")


def check_exclusion(holds: list[Hold]) -> None:
    check(holds, "nobody has held the lock")
    for first, second in itertools.pairwise(sorted(holds, key=lambda hold: hold.began)):
        check(first.ended <= second.began, f"the lock had two holders: {first} and {second}")


def is_contended(holds: list[Hold]) -> bool:
    """Whether a client has had to wait for another one."""
    return any(second.asked < first.ended for first, second in itertools.pairwise(holds))


def check_replicas(replicas: list[Replica]) -> None:
    check(len(replicas) == 3, f"a replica is missing: {replicas}")
    check(len(set(replicas)) == 1, f"the replicas differ: {replicas}")


def check_written(earlier: Replica, later: Replica) -> None:
    """Equal hashes prove nothing about an idle group, or if the hash ignores the data."""
    check(later.revision > earlier.revision and later.hash != earlier.hash, f"{earlier} is unchanged in {later}")


def _refuses(reason: str, checker: Callable[..., None], *history: object) -> None:
    try:
        checker(*history)
    except Failure as failure:
        check(reason in str(failure), f"expected `{reason}`, got `{failure}`")
        return
    raise Failure(f"{checker.__name__} accepts {history}")


def test() -> None:
    stored = {2: value_of(2), 4: value_of(4)}
    check_writes([2], stored)
    _refuses("no write", check_writes, [], {})
    _refuses("lost", check_writes, [2, 3, 4], stored)
    _refuses("wrong values", check_writes, [2], {2: value_of(4)})

    check_watch([1, 3], {1, 2, 3}, [1, 3, 2])
    _refuses("nothing", check_watch, [], set(), [])
    _refuses("gaps", check_watch, [1, 3], {1, 2, 3}, [1, 3])
    _refuses("not stored", check_watch, [1], {1}, [1, 2])
    _refuses("duplicates", check_watch, [1, 2], {1, 2}, [1, 1, 2])
    _refuses("order", check_watch, [1, 2], {1, 2}, [2, 1])

    first = Hold("a", asked=0, began=1, ended=3)
    second = Hold("b", asked=2, began=4, ended=5)
    check_exclusion([first, second])
    _refuses("nobody", check_exclusion, [])
    _refuses("two holders", check_exclusion, [first, replace(second, began=2)])
    _refuses("two holders", check_exclusion, [replace(first, ended=math.inf), second])
    check(is_contended([first, second]), "waiting does not count as contention")
    check(not is_contended([first, replace(second, asked=4)]), "taking turns counts as contention")

    replica = Replica(group=1, index=9, revision=5, hash="aa")
    check_replicas([replica] * 3)
    _refuses("missing", check_replicas, [replica] * 2)
    _refuses("differ", check_replicas, [replica, replica, replace(replica, hash="ab")])
    check_written(replica, replace(replica, revision=6, hash="ab"))
    _refuses("unchanged", check_written, replica, replace(replica, revision=6))
    _refuses("unchanged", check_written, replica, replace(replica, hash="ab"))
