// UI components shared by all views.
//
// A tone is `good`, `warn`, `bad` or `info`. Each has its own icon, so meaning is never conveyed by colour alone.
// A badge can also be `plain`.

import { h } from "../lib/dom.js";
import { capital, duration, number } from "../lib/format.js";
import { icon } from "./icons.js";

/** The heading of a view, with its controls. */
export function heading(title, ...controls) {
  return h("header.heading", h("h1", title), h("div.controls", controls));
}

/** A section with a title. `aside` is shown next to the title. */
export function card(title, aside, ...content) {
  return h("section.card", { "aria-label": title },
    h("header.card-head", h("h2", title), h("div.controls", aside)), content);
}

/**
 * A button. It submits its form if there is no `onclick`. Unlike `disabled`, `isOff` lets the button keep focus.
 * The second click of a double click is ignored, because the first may have changed what the button does.
 */
export function button(label, onclick, { kind, isOff = false, ...props } = {}) {
  const isIgnored = (event) => isOff || (event.detail > 1 && !kind?.includes("quiet"));
  return h("button.button", {
    type: onclick ? "button" : "submit",
    class: [kind],
    "aria-disabled": isOff || null,
    onclick: (event) => (isIgnored(event) ? event.preventDefault() : onclick?.(event)),
    ...props,
  }, label);
}

/** A button that shows only an icon. */
export function iconButton(name, label, onclick, props) {
  return button(icon(name), onclick, { kind: "quiet square", "aria-label": label, title: label, ...props });
}

/** A segmented control. `options` maps values to labels. */
export function choice(label, options, chosen, onchoose) {
  return h("div.choice", { role: "group", "aria-label": label }, Object.entries(options).map(([value, text]) =>
    h("button", { key: value, type: "button", "aria-pressed": value === chosen, onclick: () => onchoose(value) },
      text)));
}

/** A labelled dropdown. */
export function select(label, options, value, onchoose) {
  const all = options.includes(value) ? options : [...options, value];
  return h("label.select", h("span", label),
    h("select", { "aria-label": label, value, onchange: (event) => onchoose(event.target.value) },
      all.map((it) => h("option", { key: it }, it))));
}

/** A search field. Its contents are set to `text` initially and whenever `text` changes. */
export function search(label, text, onsearch) {
  return h("form.search", { role: "search", onsubmit: (event) => onsearch(event.target.elements[0].value) },
    icon("search"),
    h("input", { type: "search", "aria-label": label, placeholder: label, spellcheck: "false", autocapitalize: "off",
      initial: text }));
}

/** A short status label. */
export function badge(tone, text, iconName = tone) {
  return h("span.badge", { class: [tone] }, iconName !== "plain" && icon(iconName), text);
}

/** A message in a box. */
export function notice(tone, title, ...content) {
  return h("div.notice", { class: [tone], role: tone === "info" ? "status" : "alert" },
    icon(tone), h("div", h("strong", title), " ", content));
}

/** A placeholder for missing content. */
export function empty(title, ...content) {
  return h("div.empty", h("strong", title), content.length > 0 && h("div", content));
}

/** A progress bar. It is hidden from screen readers, so the value must also be shown as text. */
export function meter(fraction, tone) {
  const width = `${Math.min(Math.max(fraction, 0), 1) * 100}%`;
  return h("span.meter", { class: [tone], "aria-hidden": true }, h("span", { style: { width } }));
}

/** A description list of `[name, value]` pairs. */
export function facts(pairs) {
  return h("dl.facts", pairs.map((pair) => pair && h("div", h("dt", pair[0]), h("dd", pair[1]))));
}

/**
 * A table that scrolls horizontally on narrow screens.
 *
 * @param {{title: string, cell: (row: any) => any, isNumber?: boolean}[]} columns
 * @param {(row: any) => object} rowProps must give each row a `key`
 */
export function table(label, columns, rows, rowProps) {
  const props = (column) => ({ class: [column.isNumber && "number"] });
  return h("div.scroll", { tabindex: 0, role: "group", "aria-label": `${label}, table` },
    h("table", { "aria-label": label },
      h("thead", h("tr", columns.map((it) => h("th", { scope: "col", ...props(it) }, it.title)))),
      h("tbody", rows.map((row) => h("tr", rowProps(row), columns.map((it) => h("td", props(it), it.cell(row))))))));
}

/** Previous and next page buttons. A button is disabled if its handler is missing. */
export function pager(text, onprevious, onnext) {
  return h("div.pager", h("span.muted", text), Boolean(onprevious || onnext) && [
    iconButton("back", "Previous page", () => onprevious(), { isOff: !onprevious }),
    iconButton("forward", "Next page", () => onnext(), { isOff: !onnext }),
  ]);
}

/** A pager for a list of known length. `onturn` is called with the index of the first row to show. */
export function numberedPager(first, pageLength, total, onturn) {
  const end = Math.min(first + pageLength, total);
  return (total > pageLength || first > 0) && pager(`${number(first + 1)}–${number(end)} of ${number(total)}`,
    first > 0 && (() => onturn(Math.max(0, first - pageLength))), end < total && (() => onturn(end)));
}

/** A modal dialog. */
export function dialog(title, oncancel, ...content) {
  return h("dialog", { "aria-label": title, onmount: (element) => element.showModal(), oncancel },
    h("h2", title), content);
}

/** Shows a poll's error, and the age of its last value. */
export function pollError(poll) {
  if (!poll.error) return null;
  const tone = poll.value === undefined || !poll.error.isTemporary ? "bad" : "warn";
  return notice(tone, `${capital(poll.error.message)}.`,
    poll.value !== undefined && h("span", { "aria-live": "off" }, `This data is stale: ${duration(poll.age)} old. `),
    h("button.link", { type: "button", onclick: () => poll.refresh() }, "Try again"));
}

/** Shows a write error, and whether the write may have taken effect. */
export function writeError(error) {
  if (!error) return null;
  if (error.needsLogin) return notice("warn", "Nothing was changed.", "Your session had expired. Try again.");
  return error.isOutcomeUnknown
    ? notice("warn", "The outcome is unknown.", `${capital(error.message)}. The change may have taken effect.`)
    : notice("bad", `${capital(error.message)}.`, "Nothing was changed.");
}

const WHY_POLLED = {
  busy: "too many changes to follow",
  shards: "a watch cannot span shards",
  broken: "the watch was interrupted",
};

/** Shows how a `Live` value is being kept up to date. */
export function liveness(live) {
  if (live.error) return live.value !== undefined && badge("warn", "Stale");
  if (live.value === undefined) return null;
  if (live.mayBeStale) return badge("warn", "May be stale: read without a leader");
  if (live.pauseMs === Infinity) return h("span.muted.small", `Loaded ${duration(live.age)} ago; auto-refresh is off`);
  if (live.mode === "watched") return h("span.live", "Live");
  if (live.mode === "polled" && live.value.range) return null; // The watch is about to start.
  const why = WHY_POLLED[live.mode];
  return h("span.muted.small", `Refreshed every ${duration(Math.round(live.pauseMs / 1000))}`, why && `: ${why}`);
}
