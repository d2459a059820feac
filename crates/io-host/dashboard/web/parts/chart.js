// Renders a time series chart of the last few minutes.

import { h } from "../lib/dom.js";
import { clock, duration } from "../lib/format.js";

/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {{field: string, label: string}[]} lines the first is solid and filled, the second dashed
 * @property {(value: ?number) => string} format
 * @property {number} floor the minimum upper bound of the y-axis
 * @property {string} [withoutValue] the caption for a second that has no value
 * @property {number} [base] the y-axis is rounded to powers of this base, such as 1,024
 * @property {{field: string, label: string, format: Function}} [extra] a value that is only shown in the caption
 */

/** The height of the SVG view box, whose width is one unit per second. CSS scales it to fit. */
const HEIGHT = 100;
/** The minimum time range in seconds, for clusters that have only just started. */
const WIDTH_MIN = 60;
const ROUND = [1, 1.5, 2, 3, 5, 10, 15, 20, 30, 50, 100, 150, 200, 300, 500];

/** The timestamp under the mouse pointer, shared by all charts. */
let pointed = null;

/**
 * @param {Chart} spec
 * @param {Map<number, object>} points by second
 * @param {number[]} marks the timestamps of failovers, in seconds
 */
export function chart(spec, points, marks) {
  const end = Math.max(0, ...points.keys());
  const start = Math.min(end - WIDTH_MIN, ...points.keys());
  const width = end - start;
  const valuesOf = (field) => Array.from({ length: width + 1 }, (_, x) => points.get(start + x)?.[field] ?? null);
  const series = spec.lines.map((it) => valuesOf(it.field));
  const top = roundUp(Math.max(spec.floor, ...series.flat()), spec.base);
  const rule = (name, second) => h(`path.${name}`, { d: `M${Math.min(second - start, width)} 0V${HEIGHT}` });
  const onpointermove = ({ currentTarget, clientX }) => {
    const box = currentTarget.getBoundingClientRect();
    pointed = start + Math.round(((clientX - box.left) / box.width) * width);
  };
  return h("figure.card.chart", { class: [`chart-${spec.lines[0].field}`] },
    caption(spec, points.get(pointed ?? end)),
    h("div.plot",
      h("span.scale", spec.format(top)),
      h("svg", { viewBox: `0 0 ${width} ${HEIGHT}`, preserveAspectRatio: "none", role: "img",
        "aria-label": `${spec.title} over time`, onpointermove, onpointerleave: () => (pointed = null) },
      h("path.grid", { d: [0, HEIGHT / 2, HEIGHT].map((y) => `M0 ${y}H${width}`).join("") }),
      h("path.area", { d: runs(series[0], top).map(area).join("") }),
      series.map((it, index) =>
        h("path.line", { class: [index > 0 && "second"], d: runs(it, top).map(line).join("") })),
      marks.filter((it) => it >= start).map((it) => rule("mark", it)),
      pointed >= start && pointed !== null && rule("pointer", pointed))),
    h("div.axis",
      h("span", `${duration(width + 1)} ago`), h("span", pointed === null ? "now" : clock(pointed * 1000))));
}

function caption({ title, lines, format, extra, withoutValue }, point) {
  const figure = (it, index) => h("span.figure", { class: [index > 0 && "minor"] },
    h("b", (it.format ?? format)(point?.[it.field])), " ",
    lines.length > 1 && h("i.stroke", { class: [index > 0 && "second"] }), it.label);
  const figures = withoutValue && point?.[lines[0].field] === null
    ? h("span.figure", h("b", format(null)), " ", withoutValue)
    : [...lines, ...(extra ? [extra] : [])].map(figure);
  return h("figcaption", h("h2", title), h("div.figures", figures));
}

/** Rounds up to a round number for the y-axis. */
function roundUp(value, base = 10) {
  const unit = base ** Math.floor(Math.log(value) / Math.log(base));
  return unit * (ROUND.find((it) => it * unit >= value) ?? base);
}

/** Converts values to coordinates, split into contiguous runs. */
function runs(values, top) {
  const found = [];
  values.forEach((value, x) => {
    if (value === null) return;
    if (x === 0 || values[x - 1] === null) found.push([]);
    found.at(-1).push([x, (HEIGHT * (1 - value / top)).toFixed(1)]);
  });
  return found;
}

/** The final `h0` makes a single point visible. */
function line(run) {
  return `M${run.join("L")}h0`;
}

function area(run) {
  return `${line(run)}V${HEIGHT}H${run[0][0]}z`;
}
