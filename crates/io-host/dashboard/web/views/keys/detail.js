// The detail pane for a key, with its value, its history, and buttons to edit or delete it.

import { Code } from "../../data/api.js";
import { leaseName } from "../../data/etcd.js";
import { Live } from "../../data/live.js";
import { canWrite } from "../../data/session.js";
import { escaped, keyRange } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { shortened, size } from "../../lib/format.js";
import { command, onKeys } from "../../parts/command.js";
import { diffBlock, formatsOf, hexWidth, valueBlock } from "../../parts/value.js";
import { button, choice, empty, facts, liveness, pollError } from "../../parts/widgets.js";
import { Editor } from "./editor.js";

/** The number of older versions to load at a time. Fewer are loaded if the values are large. */
const HISTORY_STEP = { versions: 5, bytes: 1 << 20 };

/** Caches formatted versions of each pair, since large values are too slow to format on every redraw. */
const computed = new WeakMap();

function once(pair, name, compute) {
  if (!computed.has(pair)) computed.set(pair, {});
  return (computed.get(pair)[name] ??= compute());
}

export class Detail {
  #place;
  #live;
  #tab = "value";
  #format;
  #historySteps = 1;

  /** @param {import("./index.js").Place} place */
  constructor(place, key) {
    [this.#place, this.key] = [place, key];
    this.#live = new Live(place.keyspace, (etcd, previous) => this.#read(etcd, previous?.versions ?? []));
  }

  close() {
    this.#live.stop();
  }

  refresh() {
    this.#live.refresh();
  }

  /** Loads the versions to display, newest first. Values in `known` are reused instead of being fetched again. */
  async #read(etcd, known) {
    const head = known.length > 0 && (await etcd.get(this.key, { keys_only: true }));
    const current = head && head.modified === known[0].modified ? known[0] : await etcd.get(this.key);
    const result = { range: keyRange(this.key), versions: current ? [current] : [], isCompacted: false };
    try {
      if (current && this.#tab === "history") await this.#readOlder(etcd, result.versions, known);
    } catch (error) {
      if (error.code !== Code.OUT_OF_RANGE) throw error;
      result.isCompacted = true;
    }
    return result;
  }

  async #readOlder(etcd, versions, known) {
    let [count, bytes] = [HISTORY_STEP.versions * this.#historySteps, HISTORY_STEP.bytes * this.#historySteps];
    while (versions.at(-1).version !== "1" && count-- > 0 && bytes > 0) {
      const { created, version, modified } = versions.at(-1);
      const older = known.find((it) => it.created === created && BigInt(it.version) === BigInt(version) - 1n)
        ?? (await etcd.get(this.key, { revision: String(BigInt(modified) - 1n) }));
      if (!older) return;
      versions.push(older);
      bytes -= older.value.length;
    }
  }

  draw() {
    const { keyspace } = this.#place;
    const [pair, editor] = [this.#live.value?.versions[0], Editor.find(keyspace, this.key)];
    return h("section.card.detail", { key: this.key, "aria-label": "Key" },
      h("header.card-head",
        h("h2", h("code", shortened(escaped(this.key), 2000))),
        h("div.controls", liveness(this.#live), canWrite() && pair && !editor && [
          button("Edit", () => Editor.begin(keyspace, this.key, pair), { id: "edit" }),
          button("Delete…", () => this.#place.askToDelete({ key: this.key })),
        ])),
      pollError(this.#live),
      pair && facts([
        ["Size", size(pair.value.length)],
        ["Version", pair.version],
        ["Modified", `rev ${pair.modified}`],
        ["Created", `rev ${pair.created}`],
        pair.lease && ["Lease", h("code", leaseName(pair.lease))],
      ]),
      editor ? editor.draw(() => this.#afterEdit(), pair) : this.#content(pair));
  }

  #afterEdit() {
    this.#place.refresh();
    // Move focus from the closed form to the Edit button, which reappears after the next redraw.
    requestAnimationFrame(() => setTimeout(() => document.getElementById("edit")?.focus()));
  }

  #content(pair) {
    if (!pair) return this.#live.value ? empty("This key does not exist") : !this.#live.error && empty("Loading…");
    const formats = once(pair, "formats", () => formatsOf(pair.value));
    const format = this.#format in formats ? this.#format : Object.keys(formats)[0];
    const showTab = (tab) => {
      this.#tab = tab;
      if (tab === "history") this.refresh();
    };
    return [
      h("div.toolbar",
        choice("Show", { value: "Value", history: "History" }, this.#tab, showTab),
        this.#tab === "value" && choice("Format", formats, format, (it) => (this.#format = it))),
      this.#tab === "history" ? this.#history(this.#live.value) : [
        h("div.padded", once(pair, `${format} ${hexWidth()}`, () => valueBlock(pair.value, format))),
        command(onKeys(this.#place.keyspace, "get", [this.key], format === "hex" ? ["--hex"] : [])),
      ],
    ];
  }

  #history({ versions, isCompacted }) {
    const hasMore = versions.at(-1).version !== "1" && !isCompacted;
    const readMore = () => {
      this.#historySteps++;
      this.refresh();
    };
    const changes = (pair, older) => older || pair.version === "1"
      ? once(pair, "diff", () => diffBlock(older?.value ?? "", pair.value))
      : once(pair, "whole", () => valueBlock(pair.value, Object.keys(formatsOf(pair.value))[0]));
    const shown = hasMore ? versions.slice(0, -1) : versions;
    return [
      h("ol.history", shown.map((pair, index) => h("li", { key: pair.modified },
        h("h3", `Version ${pair.version}`,
          h("span.muted.small", `revision ${pair.modified} · ${size(pair.value.length)}`)),
        changes(pair, versions[index + 1])))),
      isCompacted && h("p.muted.padded", "Older versions were compacted."),
      hasMore && h("div.padded", button("Show older versions", readMore)),
      command(onKeys(this.#place.keyspace, "get", [this.key], ["--rev", (versions[1] ?? versions[0]).modified])),
    ];
  }
}
