"""A blocking ZooKeeper protocol client. It does no validation, so it can send requests that libraries would reject.

A request is a tuple of the operation name and its fields. A response is a dictionary that can be compared across
servers: timestamps are omitted, zxids are replaced by their rank, and session IDs by a serial number.
"""

import bisect
import io
import socket
import struct
from typing import Any

from harness import check, wait_for

Request = tuple[Any, ...]
Response = dict[str, Any]

# Maps each operation to its opcode, request field types and response fields.
OPERATIONS = {
    "create": (1, "string string acl int", "path"),
    "delete": (2, "string int", ""),
    "exists": (3, "string bool", "stat"),
    "getData": (4, "string bool", "data stat"),
    "setData": (5, "string string int", "stat"),
    "getACL": (6, "string", "acl stat"),
    "setACL": (7, "string acl int", "stat"),
    "getChildren": (8, "string bool", "names"),
    "sync": (9, "string", "path"),
    "getChildren2": (12, "string bool", "names stat"),
    "check": (13, "string int", ""),
    "multi": (14, "requests", "results"),
    "create2": (15, "string string acl int", "path stat"),
    "checkWatches": (17, "string int", ""),
    "removeWatches": (18, "string int", ""),
    "createContainer": (19, "string string acl int", "path stat"),
    "createTTL": (21, "string string acl int long", "path stat"),
    "multiRead": (22, "requests", "results"),
    "auth": (100, "int string string", ""),
    "setWatches": (101, "long strings strings strings", ""),
    "getEphemerals": (103, "string", "names"),
    "getAllChildrenNumber": (104, "string", "number"),
    "setWatches2": (105, "long strings strings strings strings strings", ""),
    "addWatch": (106, "string int", "number"),
    "whoAmI": (107, "", "identities"),
    "close": (-11, "", ""),
}
RESPONSE_FIELDS = {opcode: fields for opcode, _, fields in OPERATIONS.values()} | {-1: "error"}
EVENT_XID, AUTH_XID = -1, -4
NO_AUTH = -102
TIMEOUT_MS = 30_000


def encode(kind: str, value: Any) -> bytes:
    match kind:
        case "string":
            return encode("int", -1) if value is None else encode("int", len(value.encode())) + value.encode()
        case "strings":
            return encode("int", len(value)) + b"".join(encode("string", item) for item in value)
        case "acl":
            entries = (encode("int", it[0]) + encode("string", it[1]) + encode("string", it[2]) for it in value)
            return encode("int", len(value)) + b"".join(entries)
        case "requests":
            parts = (struct.pack(">i?i", OPERATIONS[it[0]][0], False, -1) + encode_fields(it) for it in value)
            return b"".join(parts) + struct.pack(">i?i", -1, True, -1)
    return struct.pack({"int": ">i", "long": ">q", "bool": "?"}[kind], value)


def encode_fields(request: Request) -> bytes:
    kinds = OPERATIONS[request[0]][1].split()
    return b"".join(encode(kind, value) for kind, value in zip(kinds, request[1:], strict=True))


class Names:
    """Maps a server's zxids and session IDs to server-independent values."""

    def __init__(self) -> None:
        self.zxids: list[int] = []
        self.sessions: list[int] = []

    def zxid(self, zxid: int) -> int | str:
        if zxid <= 0:
            return zxid
        if zxid not in self.zxids:
            bisect.insort(self.zxids, zxid)
        return f"z{self.zxids.index(zxid)}"

    def session(self, session_id: int) -> int | str:
        return f"s{self.sessions.index(session_id)}" if session_id in self.sessions else session_id


class Frame(io.BytesIO):
    """A received frame. Each response field in `OPERATIONS` is read by the method of the same name."""

    def __init__(self, payload: bytes, names: Names) -> None:
        super().__init__(payload)
        self.known = names

    def unpack(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(f">{layout}", self.read(struct.calcsize(f">{layout}")))

    def fields(self, opcode: int) -> Response:
        return {field: getattr(self, field)() for field in RESPONSE_FIELDS[opcode].split()}

    def number(self) -> int:
        return int(self.unpack("i")[0])

    def string(self) -> str | None:
        return None if (length := self.number()) < 0 else self.read(length).decode()

    error, path, data = number, string, string

    def names(self) -> list[str]:
        return sorted(str(self.string()) for _ in range(self.number()))

    def acl(self) -> list[Any]:
        # Sort the entries, because ZooKeeper expands the `auth` scheme in hash table order.
        return sorted((self.number(), self.string(), self.string()) for _ in range(self.number()))

    def identities(self) -> list[Any]:
        return sorted((self.string(), self.string()) for _ in range(self.number()))

    def stat(self) -> Response:
        czxid, mzxid, _, _, version, cversion, aversion, owner, length, children, pzxid = self.unpack("4q3iq2iq")
        zxids = {"czxid": czxid, "mzxid": mzxid, "pzxid": pzxid}
        versions = {"version": version, "cversion": cversion, "aversion": aversion}
        rest = {"ephemeralOwner": self.known.session(owner), "dataLength": length, "numChildren": children}
        return {name: self.known.zxid(zxid) for name, zxid in zxids.items()} | versions | rest

    def results(self) -> list[Response]:
        results = []
        while not (header := self.unpack("i?i"))[1]:
            results.append({"type": header[0], "header_error": header[2], **self.fields(header[0])})
        return results


class Session:
    """A session and the events it has received."""

    def __init__(self, port: int, names: Names, last_zxid: int = 0) -> None:
        self.names = names
        self.id, self.password, self.last_zxid, self.xid = 0, bytes(16), last_zxid, 0
        self.events: list[Response] = []
        self.socket = socket.socket()
        self.connect(port)
        names.sessions.append(self.id)

    def connect(self, port: int) -> None:
        """Reconnects and resumes the session, retrying while the server lags behind the session's last zxid."""

        def handshake() -> Frame:
            self.socket.close()
            self.socket = socket.create_connection(("127.0.0.1", port), timeout=20)
            self.send(struct.pack(">iqiqi16s?", 0, self.last_zxid, TIMEOUT_MS, self.id, 16, self.password, False))
            return self.receive()

        _, timeout_ms, self.id, _, self.password, _ = wait_for("a session", handshake, 30).unpack("iiqi16s?")
        check(timeout_ms == TIMEOUT_MS, f"the session's timeout is {timeout_ms} ms")

    def send(self, payload: bytes) -> None:
        self.socket.sendall(encode("int", len(payload)) + payload)

    def receive(self) -> Frame:
        return Frame(self.read(int.from_bytes(self.read(4), "big")), self.names)

    def read(self, length: int) -> bytes:
        received = b""
        while len(received) < length:
            if not (more := self.socket.recv(length - len(received))):
                raise ConnectionError("connection closed by the server")
            received += more
        return received

    def call(self, *request: Any) -> Response:
        """Sends a request and returns the response. Any events received before it are appended to `events`."""
        self.xid += 1
        xid, opcode = AUTH_XID if request[0] == "auth" else self.xid, OPERATIONS[request[0]][0]
        self.send(struct.pack(">ii", xid, opcode) + encode_fields(request))
        while (header := (frame := self.receive()).unpack("iqi"))[0] == EVENT_XID:
            event = {"type": frame.number(), "state": frame.number(), "path": frame.string()}
            self.events.append(event | {"zxid": self.names.zxid(header[1])})
        echoed, zxid, error = header
        check(echoed == xid, f"{request} has xid {xid}, but its response has xid {echoed}")
        check(zxid <= 0 or zxid >= self.last_zxid, f"{request}: the zxid decreased from {self.last_zxid} to {zxid}")
        self.last_zxid = max(self.last_zxid, zxid)
        response = {"error": error} | ({} if error else frame.fields(opcode))
        return response | ({"surplus": surplus} if (surplus := frame.read()) else {})
