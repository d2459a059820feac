// The session list, and the detail pane that shows a session's ephemeral znodes.

import { viewData } from "../../data/api.js";
import { Poll } from "../../data/poll.js";
import { escaped } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { count, millis, number, shortened } from "../../lib/format.js";
import { icon } from "../../parts/icons.js";
import { empty, facts, pollError } from "../../parts/widgets.js";
import { PAUSE_MS, Pages, sessionLink, znodeLink } from "./links.js";

export class Sessions {
  #pages;
  #poll;

  /** @param {Sessions} [previous] the previously shown page */
  constructor(from, previous) {
    this.#pages = new Pages(from, previous?.#pages);
    const parameters = { from: encodeURIComponent(from ?? "") };
    this.#poll = new Poll(() => viewData("zookeeper/sessions", parameters), () => PAUSE_MS);
  }

  close() {
    this.#poll.stop();
  }

  draw(parameters) {
    const page = this.#poll.value;
    const entry = ({ id, timeout_ms, ephemerals }) => h("li", { key: id },
      h("a", { href: sessionLink(id, parameters.from), "aria-current": id === parameters.session ? "true" : null },
        h("code", id), h("span.muted.small", `timeout ${millis(timeout_ms)} · ${count(ephemerals, "ephemeral")}`)));
    const text = page && count(page.sessions.length, "session") + (page.next || parameters.from ? " on this page" : "");
    return h("section.card.list", { "aria-label": "Sessions" },
      h("header.card-head", h("h2", "Sessions")),
      pollError(this.#poll),
      page ? [
        page.sessions.length === 0 ? empty("No sessions") : h("ul.entries", page.sessions.map(entry)),
        this.#pages.draw(text, parameters, page.next, this.#poll),
      ] : !this.#poll.error && empty("Loading…"));
  }
}

export class Session {
  #id;
  #poll;

  constructor(id) {
    this.#id = id;
    this.#poll = new Poll(() => viewData("zookeeper/session", { id: encodeURIComponent(id) }), () => PAUSE_MS);
  }

  close() {
    this.#poll.stop();
  }

  draw() {
    const session = this.#poll.value;
    return h("section.card.detail", { key: this.#id, "aria-label": "Session" },
      h("header.card-head", h("h2", "Session ", h("code", shortened(this.#id)))),
      pollError(this.#poll),
      session === null && empty("This session has ended"),
      session === undefined && !this.#poll.error && empty("Loading…"),
      session && [
        facts([["Timeout", millis(session.timeout_ms)], ["Ephemeral znodes", number(session.ephemerals)]]),
        ephemerals(session),
      ]);
  }
}

function ephemerals({ ephemerals: total, paths }) {
  if (total === 0) return empty("No ephemeral znodes");
  const entry = (path) =>
    h("li", { key: path }, h("a", { href: znodeLink(path) }, icon("key"), h("code", shortened(escaped(path)))));
  return [
    h("ul.entries", paths.map(atob).map(entry)),
    total > paths.length && h("p.muted.small.padded",
      `${number(total - paths.length)} not shown, because they are hidden by an ACL or the list is too long.`),
  ];
}
