// URL handling and pagination for the ZooKeeper view.

import { escaped, unescaped } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { address } from "../../lib/route.js";
import { iconButton, pager } from "../../parts/widgets.js";

/** The polling interval for lists and small znodes. */
export const PAUSE_MS = 3000;

/** Returns the URL of the ZooKeeper view with the given parameters. */
export function link(parameters) {
  return address("zookeeper", parameters);
}

/** Parses a path parameter into bytes. The result has a leading slash, and no trailing slash unless it is the root. */
export function pathIn(text) {
  return `/${unescaped(text).split("/").filter(Boolean).join("/")}`;
}

/** Returns the URL that shows a znode next to its siblings. */
export function znodeLink(path) {
  return link({ parent: escaped(path.slice(0, path.lastIndexOf("/"))), znode: escaped(path) });
}

/** Returns the URL that shows a session. */
export function sessionLink(id, from) {
  return link({ show: "sessions", from, session: id });
}

/** Tracks where the previous pages of a list started, because the server can only paginate forwards. */
export class Pages {
  #trail;

  /** @param {Pages} [previous] the state of the previously shown page */
  constructor(from = "", previous = undefined) {
    const known = previous ? [...previous.#trail, previous.from] : [];
    this.from = from;
    this.#trail = known.includes(from) ? known.slice(0, known.indexOf(from)) : known;
  }

  /** Renders a list footer. `next` is the start of the next page, if there is one. */
  draw(text, parameters, next, poll) {
    const turn = (from) => () => (location.hash = link({ ...parameters, from }));
    return h("div.toolbar.foot", h("div.controls",
      pager(text, this.from && turn(this.#trail.at(-1)), next && turn(next)),
      iconButton("refresh", "Refresh", () => poll.refresh())));
  }
}
