// The list of a znode's children, and the detail pane that shows a znode's data, Stat and ACL.

import { viewData } from "../../data/api.js";
import { Poll } from "../../data/poll.js";
import { escaped, unescaped } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { clock, number, shortened, size } from "../../lib/format.js";
import { icon } from "../../parts/icons.js";
import { formatsOf, hexWidth, valueBlock } from "../../parts/value.js";
import { badge, choice, empty, facts, iconButton, pollError, search, table } from "../../parts/widgets.js";
import { PAUSE_MS, Pages, link, pathIn, sessionLink } from "./links.js";

const CRUMBS_MAX = 6;
/** Large znodes are polled less often, to stay below this many bytes per second. */
const BYTES_PER_SECOND = 20_000;
/** The permission names, in bit order. */
const PERMISSIONS = ["read", "write", "create", "delete", "admin"];

const children = (count) => `${number(count)} ${count === 1 ? "child" : "children"}`;

export class Children {
  #path;
  #pages;
  #poll;

  /** @param {Children} [previous] the previously shown page of the same list */
  constructor(path, from, previous) {
    [this.#path, this.#pages] = [path, new Pages(from, previous?.#pages)];
    const parameters = { path: btoa(path), from: btoa(unescaped(from)) };
    this.#poll = new Poll(() => viewData("zookeeper/children", parameters), () => PAUSE_MS);
  }

  close() {
    this.#poll.stop();
  }

  draw(parameters) {
    const page = this.#poll.value;
    return h("section.card.list", { "aria-label": "Children" },
      h("div.toolbar", search("Go to a path", escaped(this.#path), (parent) => (location.hash = link({ parent })))),
      h("div.toolbar", this.#crumbs()),
      pollError(this.#poll),
      this.#entries(page, parameters),
      page && this.#pages.draw(children(page.total), parameters, page.next && escaped(atob(page.next)), this.#poll));
  }

  #crumbs() {
    const parts = escaped(this.#path).split("/").filter(Boolean);
    const skipped = Math.max(0, parts.length - CRUMBS_MAX);
    const crumb = (text, length) => h("a", { href: link({ parent: `/${parts.slice(0, length).join("/")}` }) }, text);
    return h("nav.crumbs", { "aria-label": "Path" },
      crumb("root", 0),
      skipped > 0 && [icon("forward"), "…"],
      parts.slice(skipped).map((it, index) => [icon("forward"), crumb(shortened(it), skipped + index + 1)]));
  }

  #entries(page, { parent, from, znode }) {
    if (page === undefined) return !this.#poll.error && empty("Loading…");
    if (page === null) return empty("This znode does not exist");
    if (page.children.length === 0) return empty(from ? "No more children" : "No children");
    return h("ul.entries", page.children.map(({ name, stat }) => {
      const path = `${this.#path === "/" ? "" : this.#path}/${atob(name)}`;
      const isFolder = stat?.num_children > 0;
      const href = link(isFolder ? { parent: escaped(path) } : { parent, from, znode: escaped(path) });
      return h("li", { key: name }, h("a", { href, "aria-current": znode && path === pathIn(znode) ? "true" : null },
        icon(isFolder ? "folder" : stat ? "key" : "lock"),
        h("code", shortened(escaped(atob(name)))),
        stat?.ephemeral_owner && badge("plain", "ephemeral"),
        h("span.muted.small", isFolder ? children(stat.num_children) : stat ? size(stat.data_length) : "hidden")));
    }));
  }
}

export class Znode {
  #path;
  #poll;
  #format;
  /** Caches formatted versions of the data, since large values are too slow to format on every redraw. */
  #computed = {};

  constructor(path) {
    this.#path = path;
    const pause = (znode) => Math.max(PAUSE_MS, ((znode?.data?.length ?? 0) / BYTES_PER_SECOND) * 1000);
    this.#poll = new Poll(() => viewData("zookeeper/znode", { path: btoa(path) }), pause);
  }

  close() {
    this.#poll.stop();
  }

  draw() {
    const znode = this.#poll.value;
    return h("section.card.detail", { key: this.#path, "aria-label": "Znode" },
      h("header.card-head",
        h("h2", h("code", shortened(escaped(this.#path), 2000))),
        h("div.controls", iconButton("refresh", "Refresh the znode", () => this.#poll.refresh()))),
      pollError(this.#poll),
      znode === null && empty("This znode does not exist"),
      znode === undefined && !this.#poll.error && empty("Loading…"),
      znode && [summary(znode.stat), this.#data(znode.data ?? ""), details(znode)]);
  }

  #data(data) {
    if (this.#computed.data !== data) this.#computed = { data, bytes: atob(data) };
    const known = this.#computed;
    const formats = (known.formats ??= formatsOf(known.bytes));
    const format = this.#format in formats ? this.#format : Object.keys(formats)[0];
    return [
      data && h("div.toolbar", choice("Format", formats, format, (it) => (this.#format = it))),
      h("div.padded", (known[`${format} ${hexWidth()}`] ??= valueBlock(known.bytes, format))),
    ];
  }
}

function summary({ data_length, version, ctime, mtime, ephemeral_owner: owner }) {
  // Built-in znodes have no timestamps.
  const time = (ms) => (ms ? clock(ms) : number(null));
  return facts([
    ["Size", size(data_length)],
    ["Version", version],
    ["Modified", time(mtime)],
    ["Created", time(ctime)],
    owner && ["Ephemeral owner", h("a.key-link", { href: sessionLink(owner) }, owner)],
  ]);
}

function details({ stat, acl }) {
  const allowed = ({ permissions }) => PERMISSIONS.filter((_, bit) => permissions & (1 << bit)).join(", ") || "none";
  const columns = [
    { title: "Scheme", cell: (it) => it.scheme },
    { title: "ID", cell: (it) => h("code", shortened(it.id)) },
    { title: "Permissions", cell: allowed },
  ];
  return [
    h("h3", "Stat"),
    facts(["czxid", "mzxid", "pzxid", "cversion", "aversion"].map((name) => [name, h("code", stat[name])])),
    h("h3", "ACL"),
    table("ACL", columns, acl, (it) => ({ key: acl.indexOf(it) })),
  ];
}
