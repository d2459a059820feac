// Reads the data of the Consul view, and draws what its parts share.

import { viewData } from "../../data/api.js";
import { Poll } from "../../data/poll.js";
import { fromText } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { capital } from "../../lib/format.js";
import { go } from "../../lib/route.js";
import { badge, empty, iconButton, notice, numberedPager, pager, pollError } from "../../parts/widgets.js";

const PAUSE_MS = 3000;

/** The tone of each status of a check, the worst first. */
export const TONES = { critical: "bad", warning: "warn", passing: "good" };

/**
 * Reads `view/consul/PATH` again and again.
 *
 * @param {Record<string, string>} texts the parameters that are sent in base64
 * @param {Record<string, string>} words the other parameters
 * @param {(value: any) => number} pause the milliseconds to wait after a value that was costly to read
 */
export function poll(path, texts, words = {}, pause = () => 0) {
  const encoded = (all, encode) => Object.entries(all).map(([name, value]) => [name, encode(value ?? "")]);
  const parameters = Object.fromEntries([
    ...encoded(texts, (it) => btoa(fromText(it))), ...encoded(words, encodeURIComponent)]);
  const load = () => viewData(`consul/${path}`, parameters);
  return new Poll(load, (value) => Math.max(PAUSE_MS, value ? pause(value) : 0));
}

/** Says why a list is missing, old or incomplete. */
export function problems(source, noun) {
  return [
    pollError(source),
    source.value === undefined && !source.error && empty("Loading…"),
    source.value?.is_filtered && notice("info", `ACLs may hide ${noun}.`,
      "Without a login, this page shows what the anonymous token may read."),
  ];
}

/** Turns the pages of a list whose position is in the parameter `name`. */
export function pages({ first, page_length, total }, parameters, name) {
  return numberedPager(first, page_length, total, (next) => go("consul", { ...parameters, [name]: next }));
}

/** The foot of a list. `text` stands in place of the pager if there is one page. */
export function foot(source, parameters, text) {
  return h("div.toolbar.foot", h("div.controls",
    pages(source.value, parameters, "first") || pager(text),
    iconButton("refresh", "Refresh", () => source.refresh())));
}

/** The status of a check or an instance. */
export function statusBadge(status) {
  return badge(TONES[status], capital(status));
}
