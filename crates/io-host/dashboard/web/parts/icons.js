// Icons, drawn as strokes on a 16x16 grid.

import { h } from "../lib/dom.js";

const CIRCLE = "M8 1.75a6.25 6.25 0 1 0 0 12.5 6.25 6.25 0 0 0 0-12.5";

const PATHS = {
  good: `${CIRCLE}M5.3 8.2l1.9 1.9 3.5-4`,
  warn: "M8 2.2l6.3 11.1H1.7zM8 6.6v3M8 11.4v.1",
  bad: `${CIRCLE}M5.8 5.8l4.4 4.4M10.2 5.8l-4.4 4.4`,
  info: `${CIRCLE}M8 7.5V11M8 5v.1`,
  arrow: "M3 8h10M9.5 4.5L13 8l-3.5 3.5",
  back: "M10 3.5L5.5 8l4.5 4.5",
  bolt: "M9 1.8L3.5 9H8l-1 5.2L12.5 7H8z",
  check: "M3.2 8.5l3.2 3.2 6.4-7.4",
  copy: "M5.8 5.8h7.7v7.7H5.8zM10.2 3.5v-1H2.5v7.7h1",
  folder: "M2 3.5h4.2l1.5 1.8H14v7.2H2z",
  forward: "M6 3.5L10.5 8 6 12.5",
  key: "M4 2h5l3 3v9H4zM6.3 8.2h3.4M6.3 10.8h3.4",
  leader: "M8 2l1.8 3.9 4.2.5-3.1 2.9.8 4.2L8 11.4l-3.7 2.1.8-4.2L2 6.4l4.2-.5z",
  lock: "M3.5 7.2h9v6.3h-9zM5.5 7.2V5a2.5 2.5 0 0 1 5 0v2.2",
  pause: "M5.7 3.5v9M10.3 3.5v9",
  plus: "M8 3v10M3 8h10",
  refresh: "M13 8a5 5 0 1 1-1.6-3.7L13 5.8M13 2.5v3.3H9.7",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10.4 10.4l3.1 3.1",
  system: `${CIRCLE}M8 2v12M8 5l3.5-2M8 8.5l5.5-3M8 12l6-3.4`,
  light: "M8 5.3a2.7 2.7 0 1 0 0 5.4 2.7 2.7 0 0 0 0-5.4M8 1.5v1.3M8 13.2v1.3M1.5 8h1.3M13.2 8h1.3"
    + "M3.4 3.4l.9.9M11.7 11.7l.9.9M3.4 12.6l.9-.9M11.7 4.3l.9-.9",
  dark: "M13.5 9.5A5.8 5.8 0 1 1 6.5 2.5a5.2 5.2 0 0 0 7 7z",
};

/** Renders an icon in the current text colour. Icons are decorative, so adjacent text must convey the same meaning. */
export function icon(name) {
  return h("svg.icon", { class: [`icon-${name}`], viewBox: "0 0 16 16", "aria-hidden": true },
    h("path", { d: PATHS[name] }));
}
