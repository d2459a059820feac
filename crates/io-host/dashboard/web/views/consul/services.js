// A read-only view of the Consul service catalog. Lists services next to the instances of the selected one.

import { session } from "../../data/session.js";
import { fromText } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { count, number, shortened } from "../../lib/format.js";
import { address, go } from "../../lib/route.js";
import { command, trimaran } from "../../parts/command.js";
import { icon } from "../../parts/icons.js";
import { badge, card, empty, facts, search } from "../../parts/widgets.js";
import { TONES, foot, pages, poll, problems, statusBadge } from "./shared.js";

export class Services {
  #list;
  #detail;

  open({ search, first, service, instance }, changed) {
    if (changed("search", "first")) {
      this.#list?.stop();
      this.#list = poll("services", { search }, { first });
    }
    if (changed("service", "instance")) {
      this.#detail?.stop();
      this.#detail = service ? poll("service", { name: service }, { first: instance }) : undefined;
    }
  }

  close() {
    [this.#list, this.#detail].forEach((it) => it?.stop());
  }

  draw(parameters) {
    const { service, instance, ...rest } = parameters;
    return h("div.browser.services", { key: "services", class: [service && "has-detail"] },
      this.#drawList(parameters),
      h("div.pane", service
        ? [h("a.back", { href: address("consul", rest) }, icon("back"), "Back to the list"),
          this.#drawDetail(service, parameters)]
        : card("Service", null, empty("Select a service to see its instances"))));
  }

  #drawList(parameters) {
    const { service: chosen, instance, ...rest } = parameters;
    const page = this.#list.value;
    const entry = ({ name, counts }) => h("li", { key: name },
      h("a", { href: address("consul", { ...rest, service: name }), "aria-current": name === chosen ? "true" : null },
        h("code", shortened(name)), countBadges(counts)));
    return h("section.card.list", { "aria-label": "Services" },
      h("div.toolbar", search("Find a service", rest.search ?? "", (text) => go("consul", { search: text }))),
      problems(this.#list, "services"),
      page && [
        page.total === 0 ? empty(rest.search ? "No matching services" : "No services to show")
          : h("ul.entries", page.services.map(entry)),
        foot(this.#list, parameters, count(page.total, "service")),
      ],
      serviceCommand("list"));
  }

  #drawDetail(name, parameters) {
    const page = this.#detail.value;
    return h("section.card.detail", { key: name, "aria-label": "Service" },
      h("header.card-head",
        h("h2", h("code", shortened(name))),
        page && h("div.controls", countBadges(page.counts), pages(page, parameters, "instance"))),
      problems(this.#detail, "instances"),
      page && (page.total === 0 ? empty("No instances to show")
        : h("ul.instances", { key: page.first, tabindex: 0, "aria-label": "Instances" },
          page.instances.map(drawInstance))),
      serviceCommand("show", ...(name.startsWith("-") ? ["--"] : []), fromText(name)));
  }
}

/** The command is hidden on keyspace listeners, which do not serve the API that it uses. */
function serviceCommand(...words) {
  return session.value.keyspace === null && command(trimaran(["service", ...words]));
}

function countBadges(counts) {
  return h("span.counts", Object.entries(TONES).map(([status, tone]) =>
    counts[status] > 0 && badge(tone, `${number(counts[status])} ${status}`)));
}

function drawInstance({ id, node, address: host, port, status, tags, tag_count, checks, check_count }) {
  const endpoint = port === 0 ? host : `${host.includes(":") ? `[${host}]` : host}:${port}`;
  const more = (hidden, noun) => hidden > 0 && h("span.muted.small", `and ${count(hidden, `more ${noun}`)}`);
  return h("li",
    h("h3", h("code", id), statusBadge(status)),
    facts([
      ["Node", h("a.key-link", { href: address("consul", { show: "hosts", search: node }) }, node)],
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
