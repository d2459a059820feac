"""Acquires a lock, reads a line from standard input, and stores it under "report" if it still holds the lock."""

import asyncio
import sys

from cluster import connect, retry
from fenced_lock import LockLost, hold


async def main() -> None:
    async with connect() as client, hold(client, "locks/report") as lock:
        print("acquired the lock with token", lock.token)

        # The lock can expire during this step.
        report = await asyncio.to_thread(input, "type the report and press Enter\n")

        # The cluster checks the token and writes the report in one atomic step.
        held = client.transactions.create(lock.key) == lock.token
        put = client.transactions.put(b"report", report.encode())
        succeeded, _ = await retry(lambda: client.transaction([held], success=[put], failure=[]))
        if not succeeded:
            raise LockLost
        print("wrote the report")


if __name__ == "__main__":
    try:
        asyncio.run(main())
    except LockLost:
        sys.exit("the lock was lost")
