// A read-only view of the ZooKeeper tree and sessions. Shows a list next to the selected znode or session.

import { h } from "../../lib/dom.js";
import { go } from "../../lib/route.js";
import { icon } from "../../parts/icons.js";
import { card, choice, empty, heading } from "../../parts/widgets.js";
import { link, pathIn } from "./links.js";
import { Session, Sessions } from "./sessions.js";
import { Children, Znode } from "./tree.js";

export default class ZooKeeper {
  #parameters;
  #list;
  #detail;

  open(parameters) {
    const changed = (...names) => !this.#parameters || names.some((it) => parameters[it] !== this.#parameters[it]);
    const { show, parent, from, znode, session } = parameters;
    if (changed("show", "parent", "from")) {
      const previous = changed("show", "parent") ? undefined : this.#list;
      this.#list?.close();
      this.#list = show === "sessions" ? new Sessions(from, previous) : new Children(pathIn(parent), from, previous);
    }
    if (changed("show", "parent", "znode", "session")) {
      this.#detail?.close();
      this.#detail = show === "sessions" ? (session ? new Session(session) : undefined)
        : new Znode(pathIn(znode ?? parent));
    }
    this.#parameters = parameters;
  }

  close() {
    [this.#list, this.#detail].forEach((it) => it?.close());
  }

  draw() {
    const { show, znode, session, ...rest } = this.#parameters;
    const isChosen = Boolean(znode || session);
    return [
      heading("ZooKeeper", choice("Show", { tree: "Tree", sessions: "Sessions" }, show ?? "tree",
        (it) => go("zookeeper", { show: it === "tree" ? "" : it }))),
      h("div.browser", { class: [isChosen && "has-detail"] },
        this.#list.draw(this.#parameters),
        h("div.pane",
          isChosen && h("a.back", { href: link({ show, ...rest }) }, icon("back"), "Back to the list"),
          this.#detail ? this.#detail.draw() : card("Session", null, empty("Select a session to see its znodes")))),
    ];
  }
}
