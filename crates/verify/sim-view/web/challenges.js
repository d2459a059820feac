// Decides whether the learner has solved a lesson's challenge. Only what happens after their first action counts.

import { player } from "./player.js";
import { activeAt, nodeName, nodesAt } from "./recording.js";
import { session, takeoverTime } from "./session.js";

/** Returns the number of keys that each node owns, by node. */
export function keyCounts(keys, scheme) {
  const counts = new Map();
  for (const key of keys) counts.set(key[scheme], (counts.get(key[scheme]) ?? 0) + 1);
  return counts;
}

const isOk = (op) => (call) => call.request.op === op && call.outcome === "ok";

/** Each check gets the first run, and the `captions`, completed `calls` and `snapshots` that count. */
const CLUSTER_CHECKS = {
  elections: ({ snapshots }) => snapshots.some((it) => it.role === "leader" && it.term >= 4),

  replication: ({ run, calls, now }) => calls.filter(isOk("put")).some(({ request, end }) => {
    const holders = (time) => nodesAt(run, time).filter(({ log }) =>
      [...log.values()].some((it) => it.label === `${request.key}=${request.value}`)).length;
    return holders(end) === 2 && holders(now) === 3;
  }),

  minority: ({ captions, calls }) => calls.some(({ request, outcome, node, end }) =>
    request.op === "put" && outcome === "unknown"
    && captions.some((it) => it.at > end && it.text.startsWith(`${nodeName(node)} discards entr`))),

  buffer: ({ snapshots }) => snapshots.some(({ role, slots }) =>
    role === "leader" && slots.filter((it) => it.isDurable && it.label.includes("=")).length >= 3),

  detection: ({ run, captions, since }) => captions.filter((it) => it.text.includes("becomes the leader")).some(({ at }) => {
    const leaders = run.snapshots.filter((it) => it.role === "leader" && it.at <= at);
    const previous = leaders.findLast((it) => it.term < leaders.at(-1).term);
    const hitsIt = (it) => it.node === previous.node && it.at >= Math.min(since, previous.at) && it.at <= at;
    return previous && !run.pauses.some(hitsIt) && !run.snapshots.some((it) => it.role === "down" && hitsIt(it));
  }),

  replacement: ({ captions, calls }) => captions.some(({ at, text }) => {
    const node = text.match(/^n(\d)'s disk is lost/)?.[1] - 1;
    return calls.filter(isOk("get")).some((it) =>
      it.node === node && it.at > at && it.request.level === "eventual" && it.result !== "not found");
  }),

  locks: ({ calls }) => calls.some(({ request, result }) => request.client === "bob" && result.includes("stale")),

  consistency: ({ run, calls }) => calls.filter(isOk("get")).some((read) => {
    const writes = run.calls.filter((it) => it.request.op === "put" && it.request.key === read.request.key);
    const latest = writes.findLast((it) => it.outcome === "ok" && it.end < read.at);
    const isRecent = writes.some((it) => it.at >= latest?.at && it.request.value === read.result);
    return latest && !isRecent && !activeAt(run.links, read.at).some((it) => it.kind === "cut");
  }),
};

const LAB_CHECKS = {
  hashing: ({ keys }, { nodes }) => nodes.length >= 5
    && Math.max(...keyCounts(keys, "ring").values()) <= (1.2 * keys.length) / nodes.length,

  balancing: ({ policies }) => {
    const p99 = (name) => policies.find((it) => it.policy === name).p99;
    return p99("nearest") > 2 * p99("two-choices");
  },
};

export function isSolved() {
  const { lesson, settings } = session.setup;
  if (session.lab) return LAB_CHECKS[lesson.id](session.lab.current, settings);
  const [run, since, now] = [player.runs[0], takeoverTime(), player.now];
  const counts = (it) => it.at >= since && it.at <= now;
  return CLUSTER_CHECKS[lesson.id]({
    run,
    since,
    now,
    captions: run.captions.filter(counts),
    snapshots: run.snapshots.filter(counts),
    calls: run.calls.filter((it) => counts(it) && it.end !== null && it.end <= now),
  });
}
