// Renders values as text, JSON or hex, and diffs between values. Large values are truncated to keep the DOM small.

import { toArray, toHex, toText } from "../lib/bytes.js";
import { diff } from "../lib/diff.js";
import { h } from "../lib/dom.js";
import { count, size } from "../lib/format.js";

/** The maximum number of characters to show in each format. */
const SHOWN = { text: 65_536, json: 32_768, hex: 4096 };
const DIFF_LINES_MAX = 300;
/** Long lines are split before diffing, so that changes near the end are visible. */
const LINE_PIECES = /.{1,400}/gsu;
/**
 * The closing quote is optional because the value may be truncated. Otherwise the regex would rescan from every quote.
 */
const JSON_TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"?|[{[]\s*[}\]]|[{}[\],:]|[^\s{}[\],:"]+/g;
const INDENT_MAX = 16;
const HIGHLIGHTED_TOKENS_MAX = 4000;
const PHONE = matchMedia("(width < 600px)");

/** Returns the formats that can represent a value, with their labels. The preferred format comes first. */
export function formatsOf(bytes) {
  const text = toText(bytes);
  return { ...(isJson(text) && { json: "JSON" }), ...(text !== null && { text: "Text" }), hex: "Hex" };
}

/** Returns the number of bytes per line in a hex dump. */
export function hexWidth() {
  return PHONE.matches ? 8 : 16;
}

/** Renders a value in the given format. */
export function valueBlock(bytes, format) {
  if (bytes === "") return h("p.value.muted", "The value is empty.");
  const whole = format === "hex" ? bytes : toText(bytes);
  const part = whole.slice(0, SHOWN[format]);
  const content = { hex: () => hexLines(part).join("\n"), json: () => highlighted(indented(part)), text: () => part };
  return [
    h("pre.value", { class: [format], tabindex: 0, role: "group", "aria-label": "Value" }, content[format]()),
    part.length < whole.length && h("p.muted.small", `Only the start of this ${size(bytes.length)} value is shown. `,
      h("button.link", { type: "button", onclick: () => download(bytes) }, "Download the value")),
  ];
}

/** Renders a diff between two values. */
export function diffBlock(before, after) {
  if (before === after) return h("p.muted.small", "The value is unchanged.");
  const lines = diff(...comparable(before, after));
  const hidden = lines.length - DIFF_LINES_MAX;
  const signs = { same: "  ", gap: "  ", removed: "− ", added: "+ " };
  return [
    h("pre.value.diff", { tabindex: 0, role: "group", "aria-label": "Differences" },
      lines.slice(0, DIFF_LINES_MAX).map(({ kind, text }) => h("span", { class: [kind] }, signs[kind], text))),
    hidden > 0 && h("p.muted.small", `${count(hidden, "more line")} not shown.`),
  ];
}

/** Splits both values into lines, using the best common format in which they differ. */
function comparable(...values) {
  let texts = values.map(toText);
  if (texts.includes(null)) return values.map(hexLines);
  if (texts.every((it) => it === "" || (it.length <= SHOWN.json && isJson(it)))) {
    const pretty = texts.map((it) => indented(it).join(""));
    if (pretty[0] !== pretty[1]) texts = pretty;
  }
  return texts.map((text) => (text ? text.split("\n").flatMap((line) => line.match(LINE_PIECES) ?? [""]) : []));
}

function isJson(text) {
  try {
    return /^\s*[{[]/.test(text) && Boolean(JSON.parse(text));
  } catch {
    return false;
  }
}

/** Pretty-prints JSON by adding whitespace to its tokens. Parsing it instead would round 64-bit integers. */
function indented(json) {
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(Math.max(depth, 0), INDENT_MAX))}`;
  return (json.match(JSON_TOKENS) ?? []).map((token) => {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") depth--;
    if (["{", "[", ","].includes(token)) return token + newline();
    if (["}", "]"].includes(token)) return newline() + token;
    return token === ":" ? ": " : token;
  });
}

function highlighted(tokens) {
  if (tokens.length > HIGHLIGHTED_TOKENS_MAX) return tokens.join("");
  return tokens.map((token, index) => {
    if (token.startsWith('"')) return h("span", { class: [tokens[index + 1] === ": " ? "property" : "string"] }, token);
    return /^[\w-]/.test(token) ? h("span.literal", token) : token;
  });
}

function hexLines(bytes) {
  const width = hexWidth();
  return (bytes.match(new RegExp(`.{1,${width}}`, "gs")) ?? []).map((row, index) => {
    const offset = (index * width).toString(16).padStart(6, "0");
    return `${offset}  ${toHex(row).padEnd(3 * width - 1)}  ${row.replace(/[^ -~]/g, ".")}`;
  });
}

function download(bytes) {
  const href = URL.createObjectURL(new Blob([toArray(bytes)], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: "value" }).click();
  URL.revokeObjectURL(href);
}
