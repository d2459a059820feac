"""Keeps a local copy of the keys under config/, and prints it after every change."""

import asyncio

import aetcd

from cluster import TRANSIENT, connect, retry

PREFIX = b"config/"


# ANCHOR: config
async def main() -> None:
    # `hasleader` ends the watch if its member is partitioned from the others.
    async with connect({"hasleader": "true"}) as client:
        while True:
            try:
                await load_and_follow(client)
            except aetcd.RevisionCompactedError:
                print("history was compacted; reloading")


async def load_and_follow(client: aetcd.Client) -> None:
    loaded = await retry(lambda: client.get_prefix(PREFIX))
    values = {kv.key.decode(): kv.value.decode() for kv in loaded}
    revision = loaded.header.revision
    show(revision, values)

    # aetcd does not resume a watch, so start a new one after the last revision that was applied.
    while True:
        try:
            async for event in await client.watch_prefix(PREFIX, start_revision=revision + 1):
                if event.kind == aetcd.EventKind.DELETE:
                    del values[event.kv.key.decode()]
                else:
                    values[event.kv.key.decode()] = event.kv.value.decode()
                revision = event.kv.mod_revision
                show(revision, values)
        except TRANSIENT:
            # Keep using the last known values during an outage.
            await asyncio.sleep(0.5)
    # ANCHOR_END: config


def show(revision: int, values: dict[str, str]) -> None:
    print(f"revision {revision}:", *(f"{key}={value}" for key, value in sorted(values.items())))


if __name__ == "__main__":
    asyncio.run(main())
