// Renders a keyspace's hash ring. Each shard is a sector, with its leader on the outside and its followers inside.

import { h } from "../lib/dom.js";
import { number } from "../lib/format.js";

export const SLOTS = 16_384;

/** Radii, relative to an overall radius of 220. */
const RADIUS = { label: 208, mark: 196, outer: 188, leader: 158, inner: 108 };
const GAP = 2.5;
/** The maximum shard counts for which labels and gaps, respectively, are drawn. */
const NAMED_MAX = 32;
export const SPACED_MAX = 128;

/** Returns the first and last slot of a shard. */
export function slotsOf(index, shards) {
  return [Math.ceil((index * SLOTS) / shards), Math.ceil(((index + 1) * SLOTS) / shards) - 1];
}

/** Returns a shard's current and incoming replicas. The first element is the leader, or null if there is none. */
export function holdersOf(shard) {
  return [...new Set([shard.leader, ...shard.voters, ...shard.nodes])];
}

/** `leader`, `follower`, `incoming` or `down` */
export function roleOf(shard, index, nodes) {
  if (!nodes[index]?.is_up) return "down";
  if (index === shard.leader) return "leader";
  return shard.voters.includes(index) ? "follower" : "incoming";
}

/**
 * @param {{node: ?number, shard: ?number}} focus the highlighted node and shard
 * @param {(node: number) => string} hueOf returns the CSS class for a node's colour
 * @param {{onpoint: Function, onchoose: Function}} handlers are called with the shard under the pointer, or null
 */
export function ring({ name, shards }, nodes, focus, hueOf, { onpoint, onchoose }) {
  const cells = cellsOf(shards, nodes);
  // Cells with the same style share one path, so the number of elements does not grow with the number of shards.
  const lookOf = (it) => `${it.role} ${hueOf(it.node)} ${focus.node === null || focus.node === it.node ? "" : "faded"}`;
  const shardAt = ({ currentTarget, clientX, clientY }) => {
    const { left, top, width } = currentTarget.getBoundingClientRect();
    const [x, y] = [clientX - left, clientY - top].map((it) => (it / width - 0.5) * 440);
    const turn = (Math.atan2(x, -y) / (2 * Math.PI) + 1) % 1;
    return Math.hypot(x, y) < RADIUS.inner || Math.hypot(x, y) > 220 ? null : Math.floor(turn * shards.length);
  };
  return h("svg.ring", {
    viewBox: "-220 -220 440 440",
    role: "img",
    class: [shards.length > SPACED_MAX && "dense"],
    "aria-label": `Hash ring of ${name}. The shard table contains the same data.`,
    onpointermove: (event) => onpoint(shardAt(event)),
    onpointerleave: () => onpoint(null),
    onclick: (event) => onchoose(shardAt(event)),
  },
  [...Map.groupBy(cells, lookOf)].map(([look, alike]) =>
    h("path.cell", { key: look, class: [look], d: alike.map((it) => sector(it, shards.length)).join("") })),
  shards.length <= NAMED_MAX && cells.map((it) => cellName(it, shards.length, nodes, lookOf(it))),
  scale(shards.length),
  shards.map((it, index) => marker(it, index, shards.length)),
  focus.shard !== null && h("path.chosen",
    { d: sector({ index: focus.shard, from: RADIUS.inner - 2, to: RADIUS.outer + 2 }, shards.length, 0) }));
}

function cellsOf(shards, nodes) {
  const holders = shards.map(holdersOf);
  const tracks = Math.max(2, ...holders.map((it) => it.length - 1));
  const depth = (RADIUS.leader - RADIUS.inner) / tracks;
  return shards.flatMap((shard, index) => holders[index].map((node, rank) => {
    const from = RADIUS.leader - rank * depth;
    return { index, node, role: roleOf(shard, node, nodes), from, to: rank ? from + depth - GAP : RADIUS.outer };
  }));
}

/** Returns the point at the given fraction of a full circle, clockwise from the top. */
function at(turn, radius) {
  return [Math.sin(turn * 2 * Math.PI), -Math.cos(turn * 2 * Math.PI)].map((it) => (it * radius).toFixed(2));
}

function sector({ index, from, to }, count, gap = count > SPACED_MAX ? 0 : Math.min(GAP, 100 / count)) {
  const ends = (radius) => {
    // SVG does not draw an arc whose start and end coincide, so a full ring needs a small gap.
    const inset = (count === 1 ? Math.max(gap, 0.1) : gap) / 2 / (2 * Math.PI * radius);
    return [at(index / count + inset, radius), at((index + 1) / count - inset, radius)];
  };
  const [[a, b], [d, c], isLarge] = [ends(to), ends(from), Number(count === 1)];
  return `M${a}A${to} ${to} 0 ${isLarge} 1 ${b}L${c}A${from} ${from} 0 ${isLarge} 0 ${d}z`;
}

/** Renders a cell's node name along the ring, keeping it upright. The name is omitted if it does not fit. */
function cellName({ index, node, from, to }, count, nodes, look) {
  const [turn, radius, name] = [(index + 0.5) / count, (from + to) / 2, nodes[node]?.name ?? "none"];
  if (to - from < 11 || name.length * 6.5 + 6 > (2 * Math.PI * radius) / count) return null;
  const degrees = turn * 360 + (turn > 0.25 && turn < 0.75 ? 180 : 0);
  return h("text.name", { class: [look], transform: `translate(${at(turn, radius)}) rotate(${degrees})` }, name);
}

/** Renders the shard numbers. If there are too many shards, only eight are labelled. */
function scale(count) {
  const shown = count <= NAMED_MAX ? count : 8;
  return Array.from({ length: shown }, (_, step) => {
    const index = Math.floor((step * count) / shown);
    const [x, y] = at((index + 0.5) / count, RADIUS.label);
    return h("text.index", { x, y }, number(index));
  });
}

/** Marks a leaderless shard with a cross, and a moving shard with an arrowhead. */
function marker(shard, index, count) {
  if (shard.leader !== null && !shard.is_moving) return null;
  const transform = `rotate(${((index + 0.5) / count) * 360}) translate(0 ${-RADIUS.mark})`;
  return shard.leader === null
    ? h("path.leaderless", { transform, d: "M-3-3l6 6M3-3l-6 6" })
    : h("path.moving", { transform, d: "M-4-3h8L0 4z" });
}
