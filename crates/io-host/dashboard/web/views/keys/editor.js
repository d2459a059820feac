// The key editor. Writes use compare-and-swap, and conflicts are shown to the user.

import { Etcd } from "../../data/etcd.js";
import { escaped, fromHex, fromText, toHex, toText, unescaped } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { size } from "../../lib/format.js";
import { command, ifUnchanged } from "../../parts/command.js";
import { diffBlock } from "../../parts/value.js";
import { button, choice, notice, writeError } from "../../parts/widgets.js";

/** The open editors. They outlive their view, so switching to another key or view does not discard edits. */
const editors = new Map();
const idOf = (keyspace, key) => JSON.stringify([keyspace, key]);

addEventListener("beforeunload", (event) => {
  if ([...editors.values()].some((it) => it.isChanged)) event.preventDefault();
});

/** Returns the value as text, or null if a text area would alter it (text areas drop carriage returns). */
function editableText(bytes) {
  return bytes.includes("\r") ? null : toText(bytes);
}

export class Editor {
  #keyspace;
  /** The key being edited, or null for a new key, whose name is stored in `#name`. */
  #key;
  #name;
  /** The pair that the write will replace, or null if the key must not exist. */
  #base;
  #format;
  #text;
  /** The bytes represented by `#text`, or null if it is invalid hex. */
  #value;
  /** Set after a conflict. Holds the `current` pair and its `differences` from the edited value. */
  #conflict;
  #command;
  #error;
  #isBusy = false;

  /** Returns the open editor for a key. Pass null to get the editor for a new key. */
  static find(keyspace, key) {
    return editors.get(idOf(keyspace, key));
  }

  /** Opens an editor. For a new key, the name is prefilled with `prefix`. */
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
   * @param {(key?: string) => void} onend called when the editor closes, with the key if it was written
   * @param {object} [latest] the most recently loaded version of the key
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
      isOvertaken && notice("warn", "This key changed while you were editing.", "Saving will show a diff first."),
      // Move focus off the button, so that pressing Enter twice cannot overwrite changes the user has not seen.
      this.#conflict && h("div.conflict", { key: `at ${this.#base?.modified}`, tabindex: -1, onmount: focus },
        this.#drawConflict()),
      writeError(this.#error),
      this.#error?.isOutcomeUnknown && h("p.muted.small", "It is safe to save again, because the write is conditional."),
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
    if (this.#value === null) return "Invalid hex: each byte must be two hex digits.";
    const condition = this.#base ? `is still at revision ${this.#base.modified}` : "does not exist";
    return `${size(this.#value.length)}. The value is only written if the key ${condition}.`;
  }

  #drawConflict() {
    const { current } = this.#conflict;
    if (!current) return notice("warn", "Conflict: the key was deleted.", "Overwriting will recreate it.");
    return [
      notice("warn", `Conflict: the key was modified at revision ${current.modified}.`,
        "Your edit was not saved. Overwriting would make these changes to the current value:"),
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
      // If the previous attempt had an unknown outcome, the conflicting write may be that attempt.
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
