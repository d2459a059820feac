// Lists one page of the keys under a prefix, and shows live changes to them.

import { listPage } from "../../data/listing.js";
import { Live } from "../../data/live.js";
import { canWrite } from "../../data/session.js";
import { NO_END, escaped, overlap, prefixRange, unescaped } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { count, shortened } from "../../lib/format.js";
import { command, onKeys } from "../../parts/command.js";
import { icon } from "../../parts/icons.js";
import {
  badge, button, card, choice, empty, iconButton, liveness, pager, pollError, search,
} from "../../parts/widgets.js";

const CRUMBS_MAX = 6;

export class List {
  #place;
  #prefix;
  #from;
  #isFlat;
  #rights;
  /** The start keys of the previous pages. */
  #trail;
  /**
   * The range under the prefix that the user can read. Undefined until permissions are loaded, and null if there is
   * none.
   */
  #range;
  #live;

  /**
   * @param {import("./index.js").Place} place
   * @param {List} [previous] the previously shown page of the same list
   */
  constructor(place, { prefix, from, flat }, rights, previous) {
    [this.#place, this.#rights] = [place, rights];
    [this.#prefix, this.#from, this.#isFlat] = [unescaped(prefix), unescaped(from), Boolean(flat)];
    this.#trail = previous ? [...previous.#trail, previous.#from].filter((it) => it < this.#from) : [];
  }

  close() {
    this.#live?.stop();
  }

  refresh() {
    this.#live?.refresh();
  }

  /** Starts loading keys. The user's permissions must already be known. */
  #start() {
    const rest = { start: this.#from, end: NO_END };
    const readable = this.#rights.value.map((it) => overlap(it, prefixRange(this.#prefix)));
    this.#range = readable.find((it) => it && overlap(it, rest)) ?? null;
    if (!this.#range) return;
    const [range, folderDepth] = [overlap(this.#range, rest), this.#isFlat ? undefined : this.#prefix.length];
    this.#live = new Live(this.#place.keyspace, (etcd) => listPage(etcd, range, folderDepth));
  }

  draw(chosenKey) {
    if (this.#range === undefined && this.#rights.value) this.#start();
    const { keyspace } = this.#place;
    const page = this.#live?.value;
    return h("section.card.list", { "aria-label": "List of keys" },
      h("div.toolbar",
        search("Search by prefix", escaped(this.#prefix), (text) => this.#go({ prefix: unescaped(text), from: "" })),
        choice("Layout", { folders: "Folders", flat: "Flat" }, this.#isFlat ? "flat" : "folders",
          (it) => this.#go({ flat: it === "flat" ? "1" : "", from: "" }))),
      h("div.toolbar", this.#crumbs(), canWrite() && this.#prefix && page?.entries.length > 0 &&
        button("Delete…", () => this.#place.askToDelete({ prefix: this.#prefix, range: this.#range }),
          { kind: "quiet", "aria-label": "Delete the keys with this prefix" })),
      this.#live && pollError(this.#live),
      this.#entries(page, chosenKey),
      page && h("div.toolbar.foot", liveness(this.#live), this.#pager(page)),
      command(onKeys(keyspace, "get", [this.#prefix], ["--prefix", "--keys-only"])));
  }

  /** Renders the changes received by this page's watch. */
  drawChanges() {
    const { keyspace, link } = this.#place;
    const changes = this.#live?.changes ?? [];
    const isWatched = !["busy", "shards"].includes(this.#live?.mode);
    const flags = ["--prefix", ...(this.#live?.mode === "shards" ? ["--each-shard"] : [])];
    return card("Live changes", null,
      changes.length === 0
        ? empty("Select a key to see its value and history", isWatched
          ? "Changes to the listed keys appear here as they happen."
          : "The list is being polled, so individual changes are not shown. Use this command to watch them.")
        : h("ol.changes", changes.map(({ key, modified, isDeletion }) => h("li", { key: `${modified} ${key}` },
          isDeletion ? badge("bad", "Delete") : badge("good", "Put"),
          h("a.key-link", { href: link({ key }) }, shortened(escaped(key))),
          h("span.muted.small", `revision ${modified}`)))),
      !this.#prefix.includes("\0") && command(onKeys(keyspace, "watch", [this.#prefix], flags)));
  }

  #go(changes) {
    location.hash = this.#place.link(changes);
  }

  #crumbs() {
    const parts = this.#prefix.match(/[^/]*\/|[^/]+/g) ?? [];
    const skipped = Math.max(0, parts.length - CRUMBS_MAX);
    const crumb = (text, length) =>
      h("a", { href: this.#place.link({ prefix: parts.slice(0, length).join(""), from: "" }) }, text);
    return h("nav.crumbs", { "aria-label": "Prefix" },
      crumb(this.#place.keyspace, 0),
      skipped > 0 && [icon("forward"), "…"],
      parts.slice(skipped).map((it, index) => [icon("forward"), crumb(shortened(escaped(it)), skipped + index + 1)]));
  }

  #entries(page, chosenKey) {
    if (this.#range === null) return empty("No permission", "Your roles do not allow reading any keys with this prefix.");
    if (!page) return !this.#live?.error && !this.#rights.error && empty("Loading…");
    if (page.entries.length === 0) return empty(this.#prefix ? "No keys with this prefix" : "No keys yet");
    const hidden = this.#isFlat ? 0 : this.#prefix.lastIndexOf("/") + 1;
    return h("ul.entries", page.entries.map(({ key, pair, count: keys }) => h("li", { key },
      h("a", { href: this.#place.link(pair ? { key } : { prefix: key, from: "" }),
        "aria-current": pair && key === chosenKey ? "true" : null },
      icon(pair ? "key" : "folder"),
      h("code", shortened(escaped(key.slice(hidden) || key))),
      pair?.lease && badge("plain", "lease"),
      h("span.muted.small", pair ? `rev ${pair.modified}` : count(keys, "key"))))));
  }

  #pager({ total, next }) {
    return h("div.controls",
      pager(`${count(total, "key")}${this.#from ? " from here" : ""}`,
        this.#from && (() => this.#go({ from: this.#trail.at(-1) ?? "" })), next && (() => this.#go({ from: next }))),
      iconButton("refresh", "Refresh", () => this.refresh()));
  }
}
