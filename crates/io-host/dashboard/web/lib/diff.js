// Computes a line-based diff of two texts.

/** @typedef {{kind: "same" | "removed" | "added" | "gap", text: string}} DiffLine */

/** If more pairs of lines than this would need comparing, the entire changed region is shown as replaced. */
const PAIRS_MAX = 1_000_000;
const CONTEXT_LINES = 3;

/** @returns {DiffLine[]} The changed lines with some context. A gap represents omitted unchanged lines. */
export function diff(before, after) {
  const shorter = Math.min(before.length, after.length);
  let [head, tail] = [0, 0];
  while (head < shorter && before[head] === after[head]) head++;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const changed = align(before.slice(head, before.length - tail), after.slice(head, after.length - tail));
  const lines = [marked("same", before.slice(0, head)), changed, marked("same", before.slice(before.length - tail))];
  return withGaps(lines.flat());
}

function marked(kind, texts) {
  return texts.map((text) => ({ kind, text }));
}

/**
 * Diffs using the longest common subsequence. `common[i][j]` is its length for the suffixes starting at `i` and `j`.
 */
function align(before, after) {
  if (before.length * after.length > PAIRS_MAX) return [...marked("removed", before), ...marked("added", after)];
  const common = Array.from({ length: before.length + 1 }, () => new Uint16Array(after.length + 1));
  for (let i = before.length - 1; i >= 0; i--) {
    for (let j = after.length - 1; j >= 0; j--) {
      common[i][j] = before[i] === after[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  const lines = [];
  let [i, j] = [0, 0];
  while (i < before.length && j < after.length) {
    if (before[i] === after[j]) {
      lines.push({ kind: "same", text: before[i++] });
      j++;
    } else if (common[i + 1][j] >= common[i][j + 1]) lines.push({ kind: "removed", text: before[i++] });
    else lines.push({ kind: "added", text: after[j++] });
  }
  return [...lines, ...marked("removed", before.slice(i)), ...marked("added", after.slice(j))];
}

function withGaps(lines) {
  const kept = [];
  lines.forEach((line, index) => {
    const near = lines.slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1);
    if (near.some((it) => it.kind !== "same")) kept.push(line);
    else if (kept.at(-1)?.kind !== "gap") kept.push({ kind: "gap", text: "…" });
  });
  return kept;
}
