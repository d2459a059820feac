// Polls the cluster state, and accumulates history in the browser because nodes lose theirs when they restart.

import { call } from "./api.js";
import { Poll } from "./poll.js";
import { session, sessionKnown } from "./session.js";

/** The time range of the charts. */
const HISTORY_SECONDS = 180;
/** The most recent points may still be missing samples from some nodes. */
const UNSETTLED_SECONDS = 2;
const FAILOVERS_MAX = 1000;
/**
 * Failovers from the same node, or leadership transfers, are grouped into one incident if they are at most this far
 * apart.
 */
const INCIDENT_GAP_MS = 3000;

/**
 * The response to `GET api/cluster`, with two extra fields. `points` maps Unix timestamps in seconds to the values
 * in `series`, and `incidents` contains the failovers grouped by incident.
 */
export const cluster = new Poll(load, (value) => value.interval_ms);

async function load(previous) {
  await sessionKnown;
  const next = await call("cluster");
  if (next.seen_from !== session.value.node) session.refresh();
  const failovers = mergeFailovers(previous?.failovers ?? [], next.failovers);
  return { ...next, failovers, incidents: incidents(failovers), points: mergePoints(previous?.points, next.series) };
}

/** Returns the keyspaces with the given data model that this listener serves. */
export function keyspaces(model = "etcd") {
  const only = session.value.keyspace;
  return cluster.value.keyspaces.filter((it) => it.model === model && (only === null || it.name === only));
}

/** Returns the keyspace for key requests. A listener that is bound to a keyspace takes precedence over the URL. */
export function keyspaceName(parameters) {
  return session.value.keyspace ?? parameters.keyspace ?? "default";
}

/** Returns the current time according to the cluster's clock, which may differ from the browser's. */
export function now() {
  return cluster.value.at_ms + cluster.age * 1000;
}

function mergePoints(known = new Map(), { end_ms, ...lists }) {
  const end = Math.round(end_ms / 1000);
  const settled = Math.max(...known.keys()) - UNSETTLED_SECONDS;
  const points = new Map([...known].filter(([second]) => second > end - HISTORY_SECONDS && second <= end));
  lists.requests.forEach((requests, index) => {
    const second = end - (lists.requests.length - 1 - index);
    if (requests === null || (points.has(second) && second <= settled)) return;
    points.set(second, Object.fromEntries(Object.entries(lists).map(([name, list]) => [name, list[index]])));
  });
  return points;
}

function mergeFailovers(known, reported) {
  const withIds = reported.map((it) => ({ ...it, id: `${it.keyspace}/${it.shard}/${it.term}/${it.to}` }));
  const all = new Map([...known, ...withIds].map((it) => [it.id, it]));
  return [...all.values()].sort((a, b) => b.at_ms - a.at_ms).slice(0, FAILOVERS_MAX);
}

/** Groups failovers into incidents, newest first. `worst` is the failover with the longest outage. */
function incidents(failovers) {
  const [found, open] = [[], new Map()];
  for (const change of failovers.toReversed()) {
    const { id, at_ms, from, cause } = change;
    const origin = cause === "transfer" ? "" : `from ${from}`;
    if (!open.has(origin) || at_ms - open.get(origin).changes.at(-1).at_ms > INCIDENT_GAP_MS) {
      open.set(origin, { id, at_ms, cause, isFailure: cause !== "transfer", worst: change, changes: [] });
      found.push(open.get(origin));
    }
    const incident = open.get(origin);
    incident.changes.push(change);
    // Shards on the same node can report different causes. A closed connection is the most reliable one.
    if (cause === "disconnected") incident.cause = cause;
    if (change.outage_ms > incident.worst.outage_ms) incident.worst = change;
  }
  return found.reverse();
}
