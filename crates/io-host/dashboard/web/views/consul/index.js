// A read-only view of Consul services, hosts and keys. Each of the three is a separate subview.

import { go } from "../../lib/route.js";
import { choice, heading } from "../../parts/widgets.js";
import { Hosts } from "./hosts.js";
import { Keys } from "./keys.js";
import { Services } from "./services.js";

const PARTS = { services: Services, hosts: Hosts, keys: Keys };

export default class Consul {
  #show;
  #part;
  #parameters;

  open(parameters) {
    const show = Object.hasOwn(PARTS, parameters.show) ? parameters.show : "services";
    const isNew = show !== this.#show;
    if (isNew) {
      this.close();
      [this.#show, this.#part] = [show, new PARTS[show]()];
    }
    this.#part.open(parameters, (...names) => isNew || names.some((it) => parameters[it] !== this.#parameters[it]));
    this.#parameters = parameters;
  }

  close() {
    this.#part?.close();
  }

  draw() {
    return [
      heading("Consul", choice("Show", { services: "Services", hosts: "Hosts", keys: "Keys" }, this.#show,
        (it) => go("consul", { show: it === "services" ? "" : it }))),
      this.#part.draw(this.#parameters),
    ];
  }
}
