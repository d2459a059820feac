// The Consul KV browser. Shows one page of a folder next to the selected key and its lock.

import { escaped, fromText } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { count, millis, shortened, size } from "../../lib/format.js";
import { address, go } from "../../lib/route.js";
import { icon } from "../../parts/icons.js";
import { formatsOf, hexWidth, valueBlock } from "../../parts/value.js";
import { badge, card, choice, empty, facts, iconButton, search } from "../../parts/widgets.js";
import { foot, poll, problems } from "./shared.js";

const CRUMBS_MAX = 6;
/** Each request scans all keys under the prefix, so polling is limited to this many keys and bytes per second. */
const KEYS_PER_SECOND = 1000;
const BYTES_PER_SECOND = 20_000;

const link = (parameters) => address("consul", { show: "keys", ...parameters });
/** Formats a key, escaping invisible characters. */
const visible = (text, length) => shortened(escaped(fromText(text)), length);

export class Keys {
  #list;
  #detail;

  open({ prefix, first, key }, changed) {
    if (changed("prefix", "first")) {
      this.#list?.stop();
      this.#list = poll("keys", { prefix }, { first }, (page) => (page.key_count / KEYS_PER_SECOND) * 1000);
    }
    if (changed("key")) {
      this.#detail?.close();
      this.#detail = key ? new Key(key) : undefined;
    }
  }

  close() {
    this.#list?.stop();
    this.#detail?.close();
  }

  draw(parameters) {
    const { key, ...rest } = parameters;
    return h("div.browser", { key: "keys", class: [key && "has-detail"] },
      this.#drawList(parameters),
      h("div.pane", this.#detail
        ? [h("a.back", { href: link(rest) }, icon("back"), "Back to the list"), this.#detail.draw()]
        : card("Key", null, empty("Select a key to see its value"))));
  }

  #drawList(parameters) {
    const { prefix = "" } = parameters;
    const page = this.#list.value;
    return h("section.card.list", { "aria-label": "Keys" },
      h("div.toolbar", search("Search by prefix", prefix, (it) => go("consul", { show: "keys", prefix: it }))),
      h("div.toolbar", crumbs(prefix)),
      problems(this.#list, "keys"),
      page && [
        page.total === 0 ? empty("No keys to show") : h("ul.entries", page.entries.map((it) => entry(it, parameters))),
        foot(this.#list, parameters, count(page.key_count, "key")),
      ]);
  }
}

function crumbs(prefix) {
  const parts = prefix.match(/[^/]*\/|[^/]+/g) ?? [];
  const skipped = Math.max(0, parts.length - CRUMBS_MAX);
  const crumb = (text, length) => h("a", { href: link({ prefix: parts.slice(0, length).join("") }) }, text);
  return h("nav.crumbs", { "aria-label": "Path" },
    crumb("All keys", 0),
    skipped > 0 && [icon("forward"), "…"],
    parts.slice(skipped).map((it, index) => [icon("forward"), crumb(visible(it), skipped + index + 1)]));
}

function entry({ key, count: keys, is_locked }, parameters) {
  // A key can have the same name as its folder.
  const name = key.slice((parameters.prefix ?? "").lastIndexOf("/") + 1) || key;
  const href = link(keys ? { prefix: key } : { ...parameters, key });
  return h("li", { key }, h("a", { href, "aria-current": !keys && key === parameters.key ? "true" : null },
    icon(keys ? "folder" : "key"),
    h("code", visible(name)),
    is_locked && badge("plain", "locked", "lock"),
    keys && h("span.muted.small", count(keys, "key"))));
}

class Key {
  #key;
  #poll;
  /** The ID of the session that holds the lock, and the `Poll` that loads it. */
  #holder;
  #format;
  /** Caches formatted versions of the value, since large values are too slow to format on every redraw. */
  #computed = {};

  constructor(key) {
    this.#key = key;
    this.#poll = poll("key", { key }, {}, (pair) => (pair.value.length / BYTES_PER_SECOND) * 1000);
  }

  close() {
    [this.#poll, this.#holder?.poll].forEach((it) => it?.stop());
  }

  draw() {
    const pair = this.#poll.value;
    const holder = this.#session(pair?.session);
    return h("section.card.detail", { key: this.#key, "aria-label": "Key" },
      h("header.card-head",
        h("h2", h("code", visible(this.#key, 2000))),
        h("div.controls", iconButton("refresh", "Refresh the key", () => this.#poll.refresh()))),
      problems(this.#poll),
      pair === null && empty("This key does not exist"),
      pair && [this.#value(pair), pair.session && lock(pair, holder)]);
  }

  /** Loads the session once, since sessions are immutable. This can fail if the user may only read the key. */
  #session(id) {
    if (id !== this.#holder?.id) {
      this.#holder?.poll?.stop();
      this.#holder = { id, poll: id && poll("session", {}, { id }, () => Infinity) };
    }
    return this.#holder?.poll?.value;
  }

  #value({ value, flags, modify_index, create_index }) {
    if (this.#computed.value !== value) this.#computed = { value, bytes: atob(value) };
    const known = this.#computed;
    const formats = (known.formats ??= formatsOf(known.bytes));
    const format = this.#format in formats ? this.#format : Object.keys(formats)[0];
    return [
      facts([["Size", size(known.bytes.length)], ["Flags", flags], ["Modify index", modify_index],
        ["Create index", create_index]]),
      value && h("div.toolbar", choice("Format", formats, format, (it) => (this.#format = it))),
      h("div.padded", (known[`${format} ${hexWidth()}`] ??= valueBlock(known.bytes, format))),
    ];
  }
}

function lock({ session, lock_index }, holder) {
  return [
    h("h3", "Lock"),
    facts([
      ["Session", h("code", session)],
      holder?.name && ["Name", holder.name],
      holder && ["Node", h("a.key-link", { href: link({ show: "hosts", search: holder.node }) }, holder.node)],
      holder && ["TTL", holder.ttl_ms ? millis(holder.ttl_ms) : "none"],
      ["Lock index", lock_index],
    ]),
  ];
}
