"""Writes the key "clock" once a second, and reads it back at three consistency levels."""

import asyncio
import time

import aetcd
import grpc
from aetcd import rpc

from cluster import REQUEST_TIMEOUT_SECONDS, connect

KEY = b"clock"


# ANCHOR: reads
class Session:
    """Passes the token from each response to the next request. Make one request at a time."""

    def __init__(self, client: aetcd.Client) -> None:
        # The generated stub gives access to response headers, which aetcd's own methods hide.
        self.kv = client.kvstub
        # An empty token starts a new session.
        self.token = ""

    async def write(self, value: str) -> None:
        try:
            response, _ = await self._call(self.kv.Put, rpc.PutRequest(key=KEY, value=value.encode()))
            print("write: revision", response.header.revision)
        except grpc.aio.AioRpcError as error:
            print("write: not acknowledged:", error.details())

    async def read(self, level: str) -> None:
        try:
            request = rpc.RangeRequest(key=KEY)
            response, headers = await self._call(self.kv.Range, request, ("trimaran-consistency", level))
            print(f"{level}: revision {response.header.revision}, served as {headers['trimaran-consistency']}")
        except grpc.aio.AioRpcError as error:
            print(f"{level}: failed:", error.details())

    async def _call(self, method, request, *metadata: tuple[str, str]):
        metadata = (("trimaran-session", self.token), *metadata)
        call = method(request, metadata=metadata, timeout=REQUEST_TIMEOUT_SECONDS)
        response = await call
        headers = await call.initial_metadata()
        self.token = headers.get("trimaran-session", self.token)
        return response, headers
        # ANCHOR_END: reads


async def main() -> None:
    async with connect() as client:
        session = Session(client)
        while True:
            await session.write(time.strftime("%X"))
            for level in ("session", "bounded=1s", "linearizable<200ms,eventual"):
                await session.read(level)
            await asyncio.sleep(1)


if __name__ == "__main__":
    asyncio.run(main())
