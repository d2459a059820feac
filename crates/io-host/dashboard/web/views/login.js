// The login form, which replaces the current view while the user is not authenticated.

import { logIn, session } from "../data/session.js";
import { h } from "../lib/dom.js";
import { capital } from "../lib/format.js";
import { button, notice } from "../parts/widgets.js";

export class Login {
  #error;
  #isBusy = false;

  draw() {
    const previous = session.value?.user;
    const focus = (element) => element.focus();
    return h("form.card.login", { onsubmit: (event) => this.#submit(event.target.elements) },
      h("img", { src: "logo.svg", alt: "", width: 44, height: 44 }),
      h("h1", "Log in to Trimaran"),
      previous
        ? notice("info", "Your session has expired.", "Log in again to continue. Unsaved edits are kept.")
        : h("p.muted", "This cluster requires authentication. Your roles determine which keys you can see."),
      h("label.field", "User", h("input", { name: "user", autocomplete: "username", autocapitalize: "off",
        required: true, initial: previous ?? "", onmount: previous ? null : focus })),
      h("label.field", "Password", h("input", { name: "password", type: "password", autocomplete: "current-password",
        required: true, onmount: previous ? focus : null })),
      this.#error && notice("bad", `${capital(this.#error.message)}.`),
      button("Log in", null, { kind: "primary", isOff: this.#isBusy }));
  }

  async #submit({ user, password }) {
    [this.#error, this.#isBusy] = [undefined, true];
    await logIn(user.value, password.value).catch((error) => (this.#error = error));
    this.#isBusy = false;
  }
}
