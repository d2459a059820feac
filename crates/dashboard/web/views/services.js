// The services of Consul's catalog, to read: a list on one side, and the instances of the chosen one on the other.

import { viewData } from "../data/api.js";
import { Poll } from "../data/poll.js";
import { session } from "../data/session.js";
import { fromText } from "../lib/bytes.js";
import { h } from "../lib/dom.js";
import { capital, count, number, shortened } from "../lib/format.js";
import { address, go } from "../lib/route.js";
import { command, trimaran } from "../parts/command.js";
import { icon } from "../parts/icons.js";
import { badge, card, empty, facts, heading, iconButton, notice, numberedPager, pager, pollError, search }
  from "../parts/widgets.js";

const PAUSE_MS = 3000;
/** The tone of each status, the worst first. */
const TONES = { critical: "bad", warning: "warn", passing: "good" };

export default class Services {
  #parameters;
  #list;
  #detail;

  open(parameters) {
    const changed = (...names) => !this.#parameters || names.some((it) => parameters[it] !== this.#parameters[it]);
    if (changed("search", "first")) {
      this.#list?.stop();
      this.#list = poll("services", "search", parameters.search, parameters.first);
    }
    if (changed("service", "instance")) {
      this.#detail?.stop();
      this.#detail = parameters.service ? poll("service", "name", parameters.service, parameters.instance) : undefined;
    }
    this.#parameters = parameters;
  }

  close() {
    [this.#list, this.#detail].forEach((it) => it?.stop());
  }

  draw() {
    const { service, instance, ...rest } = this.#parameters;
    return [
      heading("Services"),
      h("div.browser.services", { class: [service && "has-detail"] },
        this.#drawList(service, rest),
        h("div.pane", service
          ? [h("a.back", { href: address("services", rest) }, icon("back"), "Back to the list"),
            this.#drawDetail(service)]
          : card("Service", null, empty("Choose a service to see its instances")))),
    ];
  }

  #drawList(chosen, rest) {
    const page = this.#list.value;
    const entry = ({ name, counts }) => h("li", { key: name },
      h("a", { href: address("services", { ...rest, service: name }), "aria-current": name === chosen ? "true" : null },
        h("code", shortened(name)), countBadges(counts)));
    return h("section.card.list", { "aria-label": "Services" },
      h("div.toolbar", search("Find a service", rest.search ?? "", (text) => go("services", { search: text }))),
      problems(this.#list, "services"),
      page && [
        page.total === 0 ? empty(rest.search ? "No service has such a name" : "No services to show")
          : h("ul.entries", page.services.map(entry)),
        h("div.toolbar.foot", h("div.controls",
          this.#pager(page, "first") || pager(count(page.total, "service")),
          iconButton("refresh", "Refresh", () => this.#list.refresh()))),
      ],
      serviceCommand("ls"));
  }

  #drawDetail(name) {
    const page = this.#detail.value;
    return h("section.card.detail", { key: name, "aria-label": "Service" },
      h("header.card-head",
        h("h2", h("code", shortened(name))),
        page && h("div.controls", countBadges(page.counts), this.#pager(page, "instance"))),
      problems(this.#detail, "instances"),
      page && (page.total === 0 ? empty("No instances to show")
        : h("ul.instances", { key: page.first, tabindex: 0, "aria-label": "Instances" },
          page.instances.map(drawInstance))),
      serviceCommand("show", ...(name.startsWith("-") ? ["--"] : []), fromText(name)));
  }

  #pager({ first, page_length, total }, parameter) {
    return numberedPager(first, page_length, total,
      (next) => go("services", { ...this.#parameters, [parameter]: next }));
  }
}

function poll(path, parameter, text = "", first = "") {
  const parameters = { [parameter]: btoa(fromText(text)), first: encodeURIComponent(first) };
  return new Poll(() => viewData(`consul/${path}`, parameters), () => PAUSE_MS);
}

/** Says why a list is missing, old or incomplete. */
function problems(source, noun) {
  return [
    pollError(source),
    !source.value && !source.error && empty("Loading…"),
    source.value?.is_filtered && notice("info", `ACLs may hide ${noun}.`,
      "Without a login, this page shows what the anonymous token may read."),
  ];
}

/** The listener of a keyspace does not serve the API that this command uses. */
function serviceCommand(...words) {
  return session.value.keyspace === null && command(trimaran(["service", ...words]));
}

function countBadges(counts) {
  return h("span.counts", Object.entries(TONES).map(([status, tone]) =>
    counts[status] > 0 && badge(tone, `${number(counts[status])} ${status}`)));
}

function statusBadge(status) {
  return badge(TONES[status], capital(status));
}

function drawInstance({ id, node, address: host, port, status, tags, tag_count, checks, check_count }) {
  const endpoint = port === 0 ? host : `${host.includes(":") ? `[${host}]` : host}:${port}`;
  const more = (hidden, noun) => hidden > 0 && h("span.muted.small", `and ${count(hidden, `more ${noun}`)}`);
  return h("li",
    h("h3", h("code", id), statusBadge(status)),
    facts([
      ["Node", h("code", node)],
      ["Address", h("code", endpoint)],
      tag_count > 0 && ["Tags",
        h("span.tags", tags.map((it) => h("code.inline", it)), more(tag_count - tags.length, "tag"))],
    ]),
    check_count === 0 ? h("p.muted.small", "No checks")
      : h("ul.checks", { "aria-label": "Checks" }, checks.map(drawCheck)),
    more(check_count - checks.length, "check"));
}

function drawCheck({ id, name, status, output }) {
  return h("li", statusBadge(status), h("div",
    h("p", name, name !== id && [" ", h("code.muted", id)]),
    output.trim() && h("pre.muted", output.trim())));
}
