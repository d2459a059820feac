// Writes and reads the addresses of the ZooKeeper view, and turns its pages.

import { escaped, unescaped } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { address } from "../../lib/route.js";
import { iconButton, pager } from "../../parts/widgets.js";

/** The pause between two reads of a list or a small znode. */
export const PAUSE_MS = 3000;

/** The address with these parameters. */
export function link(parameters) {
  return address("zookeeper", parameters);
}

/** The path in a parameter, as bytes. It begins with a slash, and only the root ends with one. */
export function pathIn(text) {
  return `/${unescaped(text).split("/").filter(Boolean).join("/")}`;
}

/** The address that shows a znode beside its siblings. */
export function znodeLink(path) {
  return link({ parent: escaped(path.slice(0, path.lastIndexOf("/"))), znode: escaped(path) });
}

/** The address that shows a session. */
export function sessionLink(id, from) {
  return link({ show: "sessions", from, session: id });
}

/** Remembers where the earlier pages of a list began, because the node lists only forwards. */
export class Pages {
  #trail;

  /** @param {Pages} [previous] those of the page that was shown before */
  constructor(from = "", previous = undefined) {
    const known = previous ? [...previous.#trail, previous.from] : [];
    this.from = from;
    this.#trail = known.includes(from) ? known.slice(0, known.indexOf(from)) : known;
  }

  /** The foot of a list. `next` is the start of the next page, if there is one. */
  draw(text, parameters, next, poll) {
    const turn = (from) => () => (location.hash = link({ ...parameters, from }));
    return h("div.toolbar.foot", h("div.controls",
      pager(text, this.from && turn(this.#trail.at(-1)), next && turn(next)),
      iconButton("refresh", "Refresh", () => poll.refresh())));
  }
}
