// Converts binary keys and values to and from text.

/**
 * A binary string, with one character in the range 0 to 255 per byte. These strings sort in the same order as keys on
 * the server, and work with `atob` and `btoa`.
 *
 * @typedef {string} Bytes
 */

/** @typedef {{start: Bytes, end: Bytes}} Range The keys from `start` (inclusive) to `end` (exclusive). */

/** The end of an unbounded range. It sorts after all `Bytes`. */
export const NO_END = "\u0100";

const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const isAscii = (text) => !/[^\0-\x7f]/.test(text);

/** Converts a binary string to a `Uint8Array`. */
export function toArray(bytes) {
  return new Uint8Array(bytes.length).map((_, index) => bytes.charCodeAt(index));
}

/** Encodes text as UTF-8. */
export function fromText(text) {
  if (isAscii(text)) return text;
  return Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");
}

/** Decodes UTF-8. Returns null if the input is invalid or has control characters other than tabs and line breaks. */
export function toText(bytes) {
  if (/[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(bytes)) return null;
  try {
    return isAscii(bytes) ? bytes : DECODER.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/** Formats each byte as two hex digits. */
export function toHex(bytes, separator = " ") {
  return Array.from(bytes, (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join(separator);
}

/** Parses hex digits, ignoring whitespace. Returns null if the input is invalid. */
export function fromHex(text) {
  const digits = text.replace(/\s/g, "");
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) return null;
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/**
 * Formats a key as an unambiguous single line. Invisible characters and invalid UTF-8 become `\xNN`, and `\` becomes
 * `\\`.
 */
export function escaped(bytes) {
  const inHex = (part) => `\\x${toHex(part, "\\x")}`;
  return bytes.replaceAll("\\", "\\\\").replace(/[^ -~]+/g, (run) => {
    return toText(run)?.replace(/[\p{C}\p{Z}]/gu, (sign) => inHex(fromText(sign))) ?? inHex(run);
  });
}

/** The reverse of `escaped`. */
export function unescaped(text = "") {
  return fromText(text).replace(/\\(?:\\|x([0-9a-fA-F]{2}))/g, (_, digits) => (digits ? fromHex(digits) : "\\"));
}

/** @returns {Range} The keys that begin with `prefix`. */
export function prefixRange(prefix) {
  let last = prefix.length - 1;
  while (prefix[last] === "\xff") last--;
  const end = last < 0 ? NO_END : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
  return { start: prefix, end };
}

/** @returns {Range} The range that contains only this key. */
export function keyRange(key) {
  return { start: key, end: `${key}\0` };
}

/** @returns {Range | null} The keys that are in both ranges. */
export function overlap(a, b) {
  const range = { start: a.start > b.start ? a.start : b.start, end: a.end < b.end ? a.end : b.end };
  return range.start < range.end ? range : null;
}
