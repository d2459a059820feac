"""Hashes each member's local state for a group.

`HashKV` does not support multiple shards or the other APIs. Instead, each member streams a backup of its replica, since
identical states produce identical chunks. See `docs/internals/formats.md` for the format.
"""

import hashlib
import io
import struct
from concurrent.futures import ThreadPoolExecutor

from harness import check, wait_for

from .cluster import Cluster, Node
from .history import Replica, check_replicas

HEADER = struct.Struct("<48xQQ24xQ16x")


def read_backup(data: bytes) -> list[Replica]:
    replicas = []
    file = io.BytesIO(data)
    while data.startswith(b"TRIMSNAP", start := file.tell()):
        group, index, revision = HEADER.unpack(file.read(HEADER.size))
        digest = hashlib.sha256()
        while length := int.from_bytes(file.read(4), "little"):
            digest.update(file.read(32 + length))
        file.read(48)
        file.read((start - file.tell()) % 512)
        expected = hashlib.sha256(data[start : file.tell()]).digest()
        check(file.read(32) == expected, f"the backup of group {group} is incomplete")
        replicas.append(Replica(group, index, revision, digest.hexdigest()))
    check(replicas, "the backup is empty")
    return replicas


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number % 128 + 128]) + _varint(number // 128)


def _read_varint(message: io.BytesIO) -> int:
    byte = int.from_bytes(message.read(1), "little")
    return byte if byte < 128 else byte - 128 + 128 * _read_varint(message)


def _blobs(frames: io.BytesIO) -> bytes:
    """Concatenates the `blob` fields (field 3) of a gRPC stream of `SnapshotResponse` messages."""
    blobs = []
    while prefix := frames.read(5):
        message = io.BytesIO(frames.read(int.from_bytes(prefix[1:], "big")))
        while tag := _read_varint(message):
            number = _read_varint(message)
            content = message.read(number) if tag % 8 == 2 else b""
            if tag // 8 == 3:
                blobs.append(content)
    return b"".join(blobs)


def _fetch(cluster: Cluster, node: Node, group: int) -> Replica:
    request = cluster.lab.directory / f"{node.name}.request"
    response = cluster.lab.directory / f"{node.name}-{group}.response"
    message = b"\x08" + _varint(group) + b"\x20" + _varint(cluster.new.version)
    request.write_bytes(struct.pack(">BI", 0, len(message)) + message)
    response.write_bytes(b"")
    flags = ["--http2-prior-knowledge", "-HContent-Type: application/grpc", "-D-", f"-o{response}"]
    flags += ["--data-binary", f"@{request}"]
    headers = cluster.curl(node, "/trimaranpb.Backups/Save", *flags, by_socket=True)
    check(response.stat().st_size, f"{node.name} does not save group {group}: {headers}")
    return read_backup(_blobs(io.BytesIO(response.read_bytes())))[0]


def agreed(cluster: Cluster, group: int) -> Replica:
    """Returns the state that all replicas agree on.

    Retries while their log positions differ. Fails immediately if their states differ at the same position.
    """

    def at_one_index() -> list[Replica]:
        with ThreadPoolExecutor() as pool:
            replicas = list(pool.map(lambda node: _fetch(cluster, node, group), cluster.nodes))
        check(len({replica.index for replica in replicas}) == 1, str(replicas))
        return replicas

    replicas = wait_for(f"the replicas of group {group} to be at one index", at_one_index)
    check_replicas(replicas)
    return replicas[0]
