// Reads one page of keys and folders, with bounded work however many keys there are.

import { keyRange, prefixRange } from "../lib/bytes.js";

const PAGE_ENTRIES = 50;
/** A page ends early once it has cost this many calls: each large folder needs one. */
const COST_MAX = 40;

/**
 * Lists `range` from its start. With `folderDepth`, keys that have a `/` from that position on are folded into
 * folders. A folder is skipped, not read: its size is the difference between the counts of two responses.
 *
 * @returns the `entries` (`{ key, pair }`, or `{ key, count }` for a folder), the `total` of keys from the start on,
 *   the key at which the `next` page starts, and the `range` that the page covers
 */
export async function listPage(etcd, range, folderDepth) {
  const limit = etcd.batch(PAGE_ENTRIES + 1);
  // `remaining` is the number of keys from an entry to the end of the range.
  const found = [];
  let start = range.start;
  let total;
  while (start < range.end && found.length <= PAGE_ENTRIES && (found.length < 2 || etcd.cost < COST_MAX)) {
    const { pairs, count, hasMore } = await etcd.keys({ start, end: range.end }, limit);
    total ??= count;
    pairs.forEach((pair, index) => {
      const slash = folderDepth === undefined ? -1 : pair.key.indexOf("/", folderDepth);
      const entry = slash < 0 ? { key: pair.key, pair } : { key: pair.key.slice(0, slash + 1) };
      if (entry.key !== found.at(-1)?.key) found.push({ ...entry, remaining: count - index });
    });
    const last = found.at(-1);
    start = hasMore ? (last.pair ? keyRange : prefixRange)(last.key).end : range.end;
  }
  // Unless the range has ended, the last entry only marks the start of the next page.
  const length = Math.min(PAGE_ENTRIES, start < range.end ? found.length - 1 : found.length);
  const entries = found.slice(0, length).map(({ key, pair, remaining }, index) => {
    return pair ? { key, pair } : { key, count: Math.max(1, remaining - (found[index + 1]?.remaining ?? 0)) };
  });
  const next = found[length]?.key;
  return { entries, total: total ?? 0, next, range: { start: range.start, end: next ?? range.end } };
}
