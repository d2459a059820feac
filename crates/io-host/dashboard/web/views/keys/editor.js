// Creates or edits a key by compare-and-swap, and shows a conflict.

import { Etcd } from "../../data/etcd.js";
import { escaped, fromHex, fromText, toHex, toText, unescaped } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { size } from "../../lib/format.js";
import { command, ifUnchanged } from "../../parts/command.js";
import { diffBlock } from "../../parts/value.js";
import { button, choice, notice, writeError } from "../../parts/widgets.js";

/** The open edits. They outlive their view, so a look at another key or view loses nothing. */
const editors = new Map();
const idOf = (keyspace, key) => JSON.stringify([keyspace, key]);

addEventListener("beforeunload", (event) => {
  if ([...editors.values()].some((it) => it.isChanged)) event.preventDefault();
});

/** The text of a value, if a text area would keep it as it is. It drops carriage returns. */
function editableText(bytes) {
  return bytes.includes("\r") ? null : toText(bytes);
}

export class Editor {
  #keyspace;
  /** The key, or null for a new one, whose name is in `#name`. */
  #key;
  #name;
  /** The pair that the write replaces; null if the key must not exist. */
  #base;
  #format;
  #text;
  /** The bytes of `#text`; null if that is not valid hex. */
  #value;
  /** What a write has found instead of `#base`: the `current` pair, and its `differences` from the edit. */
  #conflict;
  #command;
  #error;
  #isBusy = false;

  /** The open edit of a key, or of a new key if that is null. */
  static find(keyspace, key) {
    return editors.get(idOf(keyspace, key));
  }

  /** Opens an edit. The name of a new key begins as `prefix`. */
  static begin(keyspace, key, base, prefix = "") {
    const editor = new Editor();
    [editor.#keyspace, editor.#key, editor.#base, editor.#name] = [keyspace, key, base, escaped(key ?? prefix)];
    editor.#value = base?.value ?? "";
    editor.#showAs("text");
    editors.set(idOf(keyspace, key), editor);
    return editor;
  }

  get isChanged() {
    return this.#value !== (this.#base?.value ?? "");
  }

  /**
   * @param {(key?: string) => void} onend gets the key if it was written
   * @param {object} [latest] the newest pair that the page has read
   */
  draw(onend, latest) {
    const isNew = this.#key === null;
    const isNewer = latest && BigInt(latest.modified) > BigInt(this.#base?.modified ?? 0);
    const isOvertaken = isNewer && !this.#conflict && !this.#isBusy && !this.#error;
    const isValid = this.#value !== null && this.#name !== "";
    const focus = (element) => element.focus();
    return h("form.editor", { onsubmit: () => this.#save(onend) },
      isNew && h("label.field", "Key", h("input.mono", { value: this.#name, spellcheck: "false", autocapitalize: "off",
        onmount: focus, oninput: (event) => this.#rename(event.target.value) })),
      h("div.toolbar", h("label", { for: "value" }, "Value"), this.#formats()),
      h("textarea.mono", { id: "value", rows: 10, spellcheck: "false", value: this.#text, onmount: isNew ? null : focus,
        "aria-invalid": this.#value === null, oninput: (event) => this.#edit(event.target.value) }),
      h("p.muted.small", this.#hint()),
      isOvertaken && notice("warn", "This key has changed since you began.", "Save shows the differences first."),
      // The focus leaves the button, so that a second Enter does not overwrite what the user has not seen.
      this.#conflict && h("div.conflict", { key: `at ${this.#base?.modified}`, tabindex: -1, onmount: focus },
        this.#drawConflict()),
      writeError(this.#error),
      this.#error?.isOutcomeUnknown && h("p.muted.small", "It is safe to save again: that compares the key first."),
      h("div.actions",
        button(this.#conflict ? "Discard my edit" : "Cancel", () => this.#end(onend)),
        button(this.#conflict ? "Overwrite" : "Save", null,
          { kind: this.#conflict ? "danger" : "primary", isOff: !isValid || this.#isBusy })),
      isValid && command((this.#command ??= this.#commandLine())));
  }

  #formats() {
    const canBeText = this.#format === "text" || (this.#value !== null && editableText(this.#value) !== null);
    return choice("Format", { ...(canBeText && { text: "Text" }), hex: "Hex" }, this.#format, (it) => this.#showAs(it));
  }

  #hint() {
    if (this.#value === null) return "Hex needs two digits for each byte.";
    const condition = this.#base ? `is still at revision ${this.#base.modified}` : "does not exist";
    return `${size(this.#value.length)}. It is written only if the key ${condition}.`;
  }

  #drawConflict() {
    const { current } = this.#conflict;
    if (!current) return notice("warn", "Conflict: the key was deleted.", "Overwrite creates it again.");
    return [
      notice("warn", `Conflict: the key was written at revision ${current.modified}.`,
        "Your edit was not saved. Overwrite would make these changes to the current value:"),
      this.#value !== null && (this.#conflict.differences ??= diffBlock(current.value, this.#value)),
    ];
  }

  #commandLine() {
    const flags = this.#base?.lease ? ["--ignore-lease"] : [];
    return ifUnchanged(this.#keyspace, this.#base?.modified ?? "0", "put", [unescaped(this.#name), this.#value], flags);
  }

  #showAs(format) {
    if (this.#value === null) return;
    const text = format === "text" ? editableText(this.#value) : null;
    this.#format = text === null ? "hex" : "text";
    this.#text = text ?? (this.#value.match(/.{1,16}/gs) ?? []).map((row) => toHex(row)).join("\n");
  }

  #edit(text) {
    [this.#text, this.#command] = [text, undefined];
    this.#value = this.#format === "hex" ? fromHex(text) : fromText(text);
    if (this.#conflict) this.#conflict.differences = undefined;
  }

  #rename(name) {
    [this.#name, this.#base, this.#conflict, this.#command] = [name, null, undefined, undefined];
  }

  async #save(onend) {
    if (this.#isBusy) return;
    const [key, value, wasUnknown] = [unescaped(this.#name), this.#value, this.#error?.isOutcomeUnknown];
    [this.#isBusy, this.#error] = [true, undefined];
    try {
      const { isDone, current } = await new Etcd(this.#keyspace).swap(key, this.#base, value);
      // After an unknown outcome, the write that this one conflicts with can be its own first attempt.
      if (isDone || (wasUnknown && current?.value === value)) this.#end(onend, key);
      else [this.#base, this.#conflict, this.#command] = [current, { current }, undefined];
    } catch (error) {
      this.#error = error;
    }
    this.#isBusy = false;
  }

  #end(onend, key) {
    editors.delete(idOf(this.#keyspace, this.#key));
    onend(key);
  }
}
