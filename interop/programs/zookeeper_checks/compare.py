"""Sends the same random requests to two servers, and reports any differences in their responses and events."""

import collections
import itertools
from collections.abc import Iterator
from typing import Any

from harness import check, step

from .generate import OPEN, Generator
from .servers import Ensemble, start_real_zookeeper
from .wire import NO_AUTH, Names, Request, Response, Session

SEQUENCES, STEPS = 60, 150
WRITES = ("create", "delete", "setData", "setACL", "multi")


class Side:
    """Two sessions on one of the compared servers. New connections cycle through the given ports."""

    def __init__(self, ports: list[int], root: str) -> None:
        self.ports, self.names = itertools.cycle(ports), Names()
        self.sessions = [Session(next(self.ports), self.names) for _ in range(2)]
        self.zxid_after_step: list[int] = []
        check(self.run(0, ("create2", root, "", OPEN, 0))["error"] == 0, f"cannot create {root}")

    def run(self, caller: int, request: Request) -> Response:
        """Sends a request, and returns the response along with the events that it triggered in each session."""
        try:
            response = self.call(caller, request)
            # The caller must receive its events before the response. The other session may be on a lagging node.
            response["events_before_response"] = len(self.sessions[caller].events)
            for session in self.sessions:
                session.call("sync", "/")
        except OSError as error:
            return {"error": type(error).__name__}
        self.zxid_after_step.append(self.sessions[caller].last_zxid)
        for number, session in enumerate(self.sessions):
            events, session.events = session.events, []
            # ZooKeeper deletes a session's ephemeral nodes in hash table order.
            response[f"events{number}"] = sorted(events, key=str) if request[0] == "close" else events
        return response

    def call(self, caller: int, request: Request) -> Response:
        session, name = self.sessions[caller], request[0]
        if name.startswith("setWatches"):
            session.connect(next(self.ports))
            # An intentional difference: ZooKeeper reports missed changes even for znodes that the caller cannot read.
            is_readable = lambda path: session.call("exists", path, False)["error"] != NO_AUTH
            watches = [list(filter(is_readable, paths)) for paths in request[2:]]
            return session.call(name, self.zxid_after_step[-1 - request[1] :][0], *watches)
        response = session.call(*request)
        if name == "close":
            session.socket.close()
            self.sessions[caller] = Session(next(self.ports), self.names)
        return response

    def close(self) -> None:
        for session in self.sessions:
            session.connect(next(self.ports))
            session.call("close")
            session.socket.close()


def differences(ours: Any, theirs: Any, field: str = "") -> Iterator[str]:
    """Yields the names of the fields that differ, including their values if they are error codes."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key in ["error"] if ours.get("error") != theirs.get("error") else {**ours, **theirs}:
            yield from differences(ours.get(key), theirs.get(key), f"{field}.{key}".rstrip("01"))
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        for pair in zip(ours, theirs):
            yield from differences(*pair, field)
    elif ours != theirs:
        yield f"{field} {ours} for {theirs}" if field.endswith("error") else field


def results(response: Response) -> list[Response]:
    return [response, *response.get("results", [])]


def has_failed(response: Response) -> bool:
    return any(result.get("error") for result in results(response))


def compare_sequence(seed: int, our_ports: list[int], their_ports: list[int]) -> Iterator[tuple[str, str]]:
    """Yields the kind and description of each difference. Stops early once the two trees have diverged."""
    generator = Generator(seed)
    sides = [Side(ports, generator.root) for ports in (our_ports, their_ports)]
    for number in range(STEPS):
        caller, request = generator.randrange(2), generator.request()
        ours, theirs = (side.run(caller, request) for side in sides)
        if request[0].startswith(("create", "multi")):
            generator.created += [result["path"] for result in results(theirs) if "path" in result]
        if fields := sorted(set(differences(ours, theirs))):
            where = f"seed {seed}, step {number}, session {caller}"
            yield f"{request[0]}: {', '.join(fields)}", f"{where}: {request}\n  ours:   {ours}\n  theirs: {theirs}"
        is_disconnected = any(isinstance(response["error"], str) for response in (ours, theirs))
        has_diverged = request[0].startswith(WRITES) and has_failed(ours) != has_failed(theirs)
        if is_disconnected or has_diverged or len(sides[0].names.zxids) != len(sides[1].names.zxids):
            break
    for side in sides:
        side.close()


def compare(our_ports: list[int], their_ports: list[int]) -> None:
    found = collections.defaultdict(list)
    for seed in range(SEQUENCES):
        for kind, description in compare_sequence(seed, our_ports, their_ports):
            found[kind].append(description)
    for kind, descriptions in sorted(found.items()):
        print(f"{kind} ({len(descriptions)} times)\n  {min(descriptions, key=len)}")
    check(not found, f"{len(found)} kinds of differences")


def test(ensemble: Ensemble) -> None:
    real, port = start_real_zookeeper(ensemble.lab, "real")
    try:
        with step(f"{SEQUENCES} random sequences of {STEPS} requests have the same results and events on ZooKeeper"):
            compare(list(ensemble.ports.values()), [port])
    finally:
        real.kill()
