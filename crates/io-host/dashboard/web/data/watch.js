// Multiplexes all watches over a single stream, because browsers only open six connections per host.

import { send } from "./api.js";
import { toPair, wireRange } from "./etcd.js";

/**
 * @typedef {object} Watcher
 * @property {string} keyspace must be the same for all active watchers
 * @property {import("../lib/bytes.js").Range} range
 * @property {() => void} onStart called when the watch starts or restarts; earlier changes may have been missed
 * @property {(changes: {pair: object, isDeletion: boolean}[]) => void} onChanges
 * @property {(reason: "busy" | "shards" | "broken") => void} onEnd
 */

/** The maximum traffic per watcher and time window. Above this, polling is cheaper for the node. */
const BUDGET = { windowMs: 4000, events: 40, bytes: 256 * 1024 };

const watchers = new Set();
let stream = new AbortController();
let timer;

/** Starts a watch. */
export function watch(watcher) {
  watchers.add(watcher);
  reopenSoon();
}

/** Cancels a watch without calling its `onEnd`. */
export function unwatch(watcher) {
  if (watchers.delete(watcher)) reopenSoon();
}

/** Browsers cannot append to a request after sending it, so the stream is reopened whenever the watchers change. */
function reopenSoon() {
  stream.abort();
  clearTimeout(timer);
  if (watchers.size) timer = setTimeout(open, 50);
}

function end(watcher, reason) {
  unwatch(watcher);
  watcher.onEnd(reason);
}

async function open() {
  const { signal } = (stream = new AbortController());
  const all = [...watchers];
  const body = all.map((it) => JSON.stringify({ create_request: wireRange(it.range) })).join("\n");
  const [unconfirmed, byId] = [[...all], new Map()];
  let reason = "broken";
  try {
    const response = await send("v3/watch", { body, signal, headers: { "trimaran-keyspace": all[0].keyspace } });
    for await (const line of lines(response.body)) {
      const { result } = JSON.parse(line);
      if (!result || signal.aborted) break;
      const id = result.watch_id ?? "0";
      if (result.created) byId.set(id, { watcher: unconfirmed.shift(), since: 0 });
      deliver(byId.get(id), result, line.length);
    }
  } catch (error) {
    if (error instanceof RangeError) reason = "busy";
  }
  if (!signal.aborted) all.forEach((watcher) => end(watcher, reason));
}

function deliver(usage, { created, canceled, cancel_reason: why = "", events = [] }, length) {
  const { watcher } = usage;
  // The stream stays open when a watch is cancelled, so there is only a message and no cause header.
  if (canceled) return end(watcher, why.includes("keys are in several shards") ? "shards" : "broken");
  if (created) return watcher.onStart();
  if (Date.now() - usage.since > BUDGET.windowMs) Object.assign(usage, { since: Date.now(), events: 0, bytes: 0 });
  usage.events += events.length;
  usage.bytes += length;
  if (usage.events > BUDGET.events || usage.bytes > BUDGET.bytes) return end(watcher, "busy");
  watcher.onChanges(events.map((it) => ({ pair: toPair(it.kv), isDeletion: it.type === "DELETE" })));
}

/** Yields the lines of a response. Throws a `RangeError` as soon as a line exceeds the budget. */
async function* lines(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const complete = (rest + chunk.value).split("\n");
    rest = complete.pop();
    yield* complete;
    if (rest.length > BUDGET.bytes) throw new RangeError("the response is too long");
  }
}
