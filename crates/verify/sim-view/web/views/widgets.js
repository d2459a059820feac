// Small components that the views share.

import { h } from "../../../../io-host/dashboard/web/lib/dom.js";

const HUE_COUNT = 8;

/** Returns the style that colours an element by a term or a node number. */
export const hue = (number) => ({ "--hue": `var(--hue-${number % HUE_COUNT})` });

export const capitalise = (text) => text[0].toUpperCase() + text.slice(1);

/** A disabled button stays focusable, so that the keyboard focus is not lost when it becomes disabled. */
export function button(label, onclick, { kind, isDisabled, ...props } = {}) {
  return h("button.button", { type: "button", class: [kind], "aria-disabled": isDisabled || null, onclick: isDisabled ? null : onclick, ...props }, label);
}

/** A row of mutually exclusive buttons. `options` is a list of values and labels. */
export function choice(label, options, current, onchange) {
  return h("div.choice", { role: "group", "aria-label": label }, options.map(([value, text]) =>
    h("button", { type: "button", "aria-pressed": value === current, onclick: () => onchange(value) }, text)));
}

export function dropdown(label, options, current, onchange) {
  const select = h("select", { value: current, onchange: (event) => onchange(event.target.value) },
    options.map(([value, text]) => h("option", { value }, text)));
  return h("label.select", h("span", label), select);
}

export function notice(tone, ...content) {
  return h("div.notice", { class: [tone], role: tone === "bad" ? "alert" : "status" }, h("div", content));
}

/** Renders a lesson's text, in which `**` marks a new term and backticks mark code. */
export function prose(text) {
  return h("p", text.split(/(\*\*.+?\*\*|`.+?`)/).map((part) => {
    if (part.startsWith("**")) return h("strong", part.slice(2, -2));
    return part.startsWith("`") ? h("code.inline", part.slice(1, -1)) : part;
  }));
}

/** Returns the point at a fraction of a full clockwise turn from the top of a circle. */
export function onCircle({ x, y }, radius, fraction) {
  const angle = 2 * Math.PI * fraction;
  return { x: x + radius * Math.sin(angle), y: y - radius * Math.cos(angle) };
}

/** Returns the SVG path of a clockwise arc between two fractions of a turn. */
export function arcPath(centre, radius, from, to) {
  const [start, end] = [from, Math.min(to, from + 0.9999)].map((it) => onCircle(centre, radius, it));
  return `M${start.x} ${start.y}A${radius} ${radius} 0 ${to - from > 0.5 ? 1 : 0} 1 ${end.x} ${end.y}`;
}
