// Follows the state of the cluster, and keeps the history that nodes forget when they die.

import { call } from "./api.js";
import { Poll } from "./poll.js";
import { session, sessionKnown } from "./session.js";

/** The time that the charts show. */
const HISTORY_SECONDS = 180;
/** The newest points may still lack the samples of some nodes. */
const UNSETTLED_SECONDS = 2;
const FAILOVERS_MAX = 1000;
/** The failovers from one node are one incident if they are at most this far apart. So are all transfers. */
const INCIDENT_GAP_MS = 3000;

/**
 * The response to `GET api/cluster`, with two more fields: `points` maps seconds since 1970 to the values of `series`,
 * and `incidents` has the failovers in groups.
 */
export const cluster = new Poll(load, (value) => value.interval_ms);

async function load(previous) {
  await sessionKnown;
  const next = await call("cluster");
  if (next.seen_from !== session.value.node) session.refresh();
  const failovers = mergeFailovers(previous?.failovers ?? [], next.failovers);
  return { ...next, failovers, incidents: incidents(failovers), points: mergePoints(previous?.points, next.series) };
}

/** The keyspaces of a data model that this listener serves. */
export function keyspaces(model = "etcd") {
  const only = session.value.keyspace;
  return cluster.value.keyspaces.filter((it) => it.model === model && (only === null || it.name === only));
}

/** The keyspace for calls on keys: the one that the address names, or else the listener's. */
export function keyspaceName(parameters) {
  return session.value.keyspace ?? parameters.keyspace ?? "default";
}

/** The time by the cluster's clock, which may differ from the browser's. */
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

/** Groups the failovers, the newest first. `worst` is the change with the longest outage. */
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
    // The shards of one node can name different causes. A closed connection is the best evidence.
    if (cause === "disconnected") incident.cause = cause;
    if (change.outage_ms > incident.worst.outage_ms) incident.worst = change;
  }
  return found.reverse();
}
