// Reads one page of keys and folders. The cost is bounded regardless of the number of keys.

import { keyRange, prefixRange } from "../lib/bytes.js";

const PAGE_ENTRIES = 50;
/** The maximum cost of a page, in requests. Each large folder takes one request. */
const COST_MAX = 40;

/**
 * Lists the first page of `range`. If `folderDepth` is set, keys with a `/` at or after that position are grouped into
 * folders. Folders are skipped rather than read, and their size is derived from the counts in consecutive responses.
 *
 * @returns the `entries` (`{ key, pair }`, or `{ key, count }` for a folder), the `total` number of keys in the range,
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
  // If there are more keys, the last entry only marks the start of the next page.
  const length = Math.min(PAGE_ENTRIES, start < range.end ? found.length - 1 : found.length);
  const entries = found.slice(0, length).map(({ key, pair, remaining }, index) => {
    return pair ? { key, pair } : { key, count: Math.max(1, remaining - (found[index + 1]?.remaining ?? 0)) };
  });
  const next = found[length]?.key;
  return { entries, total: total ?? 0, next, range: { start: range.start, end: next ?? range.end } };
}
