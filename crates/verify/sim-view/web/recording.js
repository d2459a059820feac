// Answers questions about a recorded run at a given time. See `src/recording/mod.rs` for the format.
// All times are in microseconds of simulated time.

export const nodeName = (node) => `n${node + 1}`;
export const range = (count) => Array.from({ length: count }, (_, index) => index);
export const seconds = (time) => `${(time / 1e6).toFixed(3)} s`;

/** Returns the number of items whose `at` is not after `time`. The list must be sorted. */
export function countUntil(list, time) {
  let [low, high] = [0, list.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (list[middle].at <= time) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Adds the derived fields that the other functions need. */
export function prepareRun(run) {
  run.messages.forEach((message, id) => {
    message.id = id;
    // A message that was dropped at once has no arrival time, but should still be seen leaving.
    message.arrives = message.isLost ? message.at + run.latency : Math.max(message.end, message.at + 1);
  });
  run.longestFlight = run.messages.reduce((longest, it) => Math.max(longest, it.arrives - it.at), 0);
  return run;
}

const NO_REPLICA = { role: "down", term: 0, leader: null, commit: 0, applied: 0, checkpoint: 0 };

/** Returns each node's state. The result is only valid until the next call for the same run. */
export function nodesAt(run, time) {
  const count = countUntil(run.snapshots, time);
  // Snapshots only contain changes, so going back in time means starting over.
  if (!run.cursor || run.cursor.count > count) {
    run.cursor = { count: 0, nodes: range(run.nodes).map((node) => ({ ...NO_REPLICA, node, log: new Map() })) };
  }
  for (const { slots, ...state } of run.snapshots.slice(run.cursor.count, count)) {
    const node = Object.assign(run.cursor.nodes[state.node], state);
    const { log } = node;
    const isReplaced = (old, slot) => old && old.index > state.checkpoint && (old.term !== slot.term || old.label !== slot.label);
    const entries = slots.filter((it) => isReplaced(log.get(it.index), it)).map((it) => log.get(it.index));
    if (entries.length > 0) node.discarded = { at: state.at, entries };
    for (const slot of slots) {
      if (slot.label) log.set(slot.index, slot);
      else log.delete(slot.index);
    }
  }
  run.cursor.count = count;
  return run.cursor.nodes;
}

export function messagesAt(run, time, withHeartbeats) {
  const recent = run.messages.slice(countUntil(run.messages, time - run.longestFlight), countUntil(run.messages, time));
  return recent.filter((it) => time < it.arrives && (withHeartbeats || it.kind !== "heartbeat"));
}

/** Returns the items, such as pauses or link faults, that are in progress. */
export function activeAt(list, time) {
  return list.slice(0, countUntil(list, time)).filter((it) => it.end == null || time < it.end);
}

/** Returns the sorted times at which something visible happens. */
export function eventTimes(runs, withHeartbeats) {
  const times = runs.flatMap((run) => [
    ...run.captions.map((it) => it.at),
    ...run.messages.filter((it) => withHeartbeats || it.kind !== "heartbeat").map((it) => Math.round((it.at + it.arrives) / 2)),
  ]);
  return [...new Set(times)].sort((a, b) => a - b).map((at) => ({ at }));
}

/**
 * Returns the run's violation once it is due to be shown. The history is only checked after the run, so such a
 * violation is shown when the last request has completed.
 */
export function violationAt(run, time) {
  if (!run.violation) return null;
  const lastResponse = run.calls.reduce((last, it) => Math.max(last, it.end ?? 0), 0);
  const due = run.violation.at <= run.end ? run.violation.at : lastResponse || run.end;
  return time >= Math.min(due, run.end) ? run.violation : null;
}
