// The key browser. Shows a key list next to the selected key, the new key form, or the latest changes.

import { keyspaceName, keyspaces } from "../../data/cluster.js";
import { Poll } from "../../data/poll.js";
import { isEverything, readableRanges } from "../../data/rights.js";
import { canWrite, session } from "../../data/session.js";
import { NO_END, escaped, keyRange, prefixRange, unescaped } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { address, go } from "../../lib/route.js";
import { icon } from "../../parts/icons.js";
import { card, heading, notice, pollError, select } from "../../parts/widgets.js";
import { Deletion } from "./deletion.js";
import { Detail } from "./detail.js";
import { Editor } from "./editor.js";
import { List } from "./list.js";

/**
 * The context shared by the components of this view.
 *
 * @typedef {object} Place
 * @property {string} keyspace
 * @property {(changes: object) => string} link returns the current URL with the given parameters (as bytes) changed
 * @property {(target: {key: string} | {prefix: string, range: object}) => void} askToDelete
 * @property {() => void} refresh reloads all data after a write
 */

/** Returns the editor for a new key, reusing an earlier one if it has unsaved changes. */
function newKey(keyspace, { prefix }) {
  const earlier = Editor.find(keyspace, null);
  return earlier?.isChanged ? earlier : Editor.begin(keyspace, null, null, unescaped(prefix));
}

export default class Keys {
  #parameters = {};
  /** @type {Place} */
  #place;
  #rights;
  #list;
  #detail;
  #newKey;
  #deletion;

  open(parameters) {
    const keyspace = keyspaceName(parameters);
    const isOther = keyspace !== this.#place?.keyspace;
    const changed = (...names) => isOther || names.some((it) => parameters[it] !== this.#parameters[it]);
    if (isOther) this.#enter(keyspace);
    if (changed("prefix", "flat", "from")) {
      const previous = changed("prefix", "flat") ? undefined : this.#list;
      this.#list?.close();
      this.#list = new List(this.#place, parameters, this.#rights, previous);
    }
    if (changed("key")) {
      this.#detail?.close();
      this.#detail = parameters.key ? new Detail(this.#place, unescaped(parameters.key)) : undefined;
    }
    if (changed("new", "prefix")) this.#newKey = parameters.new && canWrite() && newKey(keyspace, parameters);
    this.#deletion?.close();
    this.#parameters = parameters;
  }

  close() {
    [this.#list, this.#detail, this.#deletion].forEach((it) => it?.close());
    this.#rights.stop();
  }

  #enter(keyspace) {
    this.#rights?.stop();
    this.#rights = new Poll(() => readableRanges(keyspace));
    this.#place = {
      keyspace,
      link: (changes) => {
        const texts = Object.entries(changes).map(([name, bytes]) => [name, escaped(bytes)]);
        return address("keys", { ...this.#parameters, new: "", ...Object.fromEntries(texts) });
      },
      askToDelete: (target) => (this.#deletion = new Deletion(this.#place, target, () => (this.#deletion = undefined))),
      refresh: () => [this.#list, this.#detail].forEach((it) => it?.refresh()),
    };
  }

  draw() {
    const { keyspace, link } = this.#place;
    const chosen = this.#newKey ? this.#drawNewKey() : this.#detail?.draw();
    const readable = this.#rights.value;
    return [
      heading("Keys",
        select("Keyspace", keyspaces().map((it) => it.name), keyspace, (it) => go("keys", { keyspace: it })),
        canWrite() && h("a.button.primary", { href: link({ key: "", new: "1" }) }, icon("plus"), "New key")),
      pollError(this.#rights),
      readable && !isEverything(readable) && this.#allowed(readable),
      h("div.browser", { class: [chosen && "has-detail"] },
        this.#list.draw(this.#detail?.key),
        h("div.pane",
          chosen && h("a.back", { href: link({ key: "" }) }, icon("back"), "All keys"),
          chosen ?? this.#list.drawChanges())),
      this.#deletion?.draw(),
    ];
  }

  #drawNewKey() {
    const { link, refresh } = this.#place;
    return card("New key", null, this.#newKey.draw((key) => {
      location.hash = link({ key: key ?? "" });
      refresh();
    }));
  }

  /** Renders links to the key ranges that the user's roles can read. */
  #allowed(ranges) {
    const { keyspace, link } = this.#place;
    if (ranges.length === 0) return notice("info", `${session.value.user} cannot read any keys in ${keyspace}.`);
    return notice("info", `${session.value.user} can read:`, h("span.links", ranges.map(({ start, end }) => {
      const [text, target] = end === prefixRange(start).end ? [`${escaped(start)}…`, { prefix: start }]
        : end === keyRange(start).end ? [escaped(start), { key: start }]
        : [`${escaped(start)} to ${end === NO_END ? "the end" : escaped(end)}`, { from: start }];
      return h("a.key-link", { href: link({ prefix: "", from: "", key: "", ...target }) }, text);
    })));
  }
}
