// Determines which keys the user can read, so that the dashboard avoids requests that would be denied.

import { NO_END, keyRange, prefixRange } from "../lib/bytes.js";
import { Etcd } from "./etcd.js";
import { session } from "./session.js";

const EVERYTHING = prefixRange("");

/** Returns the ranges in a keyspace that the user's roles can read, sorted and without overlaps. */
export async function readableRanges(keyspace) {
  const [etcd, name] = [new Etcd(keyspace), session.value.user];
  if (!session.value.has_users) return [EVERYTHING];
  const { roles = [] } = await etcd.call("auth/user/get", { name });
  if (roles.includes("root")) return [EVERYTHING];
  const ranges = [];
  for (const role of roles) {
    const { perm = [] } = await etcd.call("auth/role/get", { role });
    ranges.push(...perm.filter((it) => it.permType !== "WRITE").map(toRange));
  }
  return merged(ranges);
}

/** Returns true if the ranges cover all keys. */
export function isEverything(ranges) {
  return ranges[0]?.start === "" && ranges[0].end === NO_END;
}

function toRange(permission) {
  const [start, end] = [atob(permission.key ?? ""), atob(permission.range_end ?? "")];
  return end ? { start: start === "\0" ? "" : start, end: end === "\0" ? NO_END : end } : keyRange(start);
}

function merged(ranges) {
  const result = [];
  for (const range of ranges.toSorted((a, b) => (a.start < b.start ? -1 : 1))) {
    const last = result.at(-1);
    if (!last || range.start >= last.end) result.push(range);
    else if (range.end > last.end) last.end = range.end;
  }
  return result;
}
