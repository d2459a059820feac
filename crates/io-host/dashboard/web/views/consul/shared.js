// Data loading and UI components shared by the Consul subviews.

import { viewData } from "../../data/api.js";
import { Poll } from "../../data/poll.js";
import { fromText } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { capital } from "../../lib/format.js";
import { go } from "../../lib/route.js";
import { badge, empty, iconButton, notice, numberedPager, pager, pollError } from "../../parts/widgets.js";

const PAUSE_MS = 3000;

/** The display tone for each check status, worst first. */
export const TONES = { critical: "bad", warning: "warn", passing: "good" };

/**
 * Polls `view/consul/PATH`.
 *
 * @param {Record<string, string>} texts the parameters that are sent in base64
 * @param {Record<string, string>} words the other parameters
 * @param {(value: any) => number} pause returns a longer polling interval in ms, for values that are expensive to read
 */
export function poll(path, texts, words = {}, pause = () => 0) {
  const encoded = (all, encode) => Object.entries(all).map(([name, value]) => [name, encode(value ?? "")]);
  const parameters = Object.fromEntries([
    ...encoded(texts, (it) => btoa(fromText(it))), ...encoded(words, encodeURIComponent)]);
  const load = () => viewData(`consul/${path}`, parameters);
  return new Poll(load, (value) => Math.max(PAUSE_MS, value ? pause(value) : 0));
}

/** Explains why a list is missing, stale or incomplete. */
export function problems(source, noun) {
  return [
    pollError(source),
    source.value === undefined && !source.error && empty("Loading…"),
    source.value?.is_filtered && notice("info", `ACLs may hide ${noun}.`,
      "Unless you log in, this page only shows data that the anonymous token can read."),
  ];
}

/** Renders a pager that stores its position in the URL parameter `name`. */
export function pages({ first, page_length, total }, parameters, name) {
  return numberedPager(first, page_length, total, (next) => go("consul", { ...parameters, [name]: next }));
}

/** Renders a list footer. If there is only one page, `text` is shown instead of the pager. */
export function foot(source, parameters, text) {
  return h("div.toolbar.foot", h("div.controls",
    pages(source.value, parameters, "first") || pager(text),
    iconButton("refresh", "Refresh", () => source.refresh())));
}

/** Renders the status of a check or service instance. */
export function statusBadge(status) {
  return badge(TONES[status], capital(status));
}
