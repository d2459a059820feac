// Formats numbers and times. Unknown values are shown as a dash.

const UNKNOWN = "–";
const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const ROUGH = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const CLOCK = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const DAY = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

/** `12,345` */
export function number(value) {
  return value == null ? UNKNOWN : WHOLE.format(value);
}

/** `1 key`, `2 keys` */
export function count(value, noun) {
  return `${number(value)} ${noun}${value === 1 ? "" : "s"}`;
}

/** `1.5 MiB` */
export function size(bytes) {
  if (bytes == null) return UNKNOWN;
  const power = Math.min(4, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  return `${ROUGH.format(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** Formats a latency, such as `0.25 ms` or `1.2 s`. */
export function millis(ms) {
  if (ms == null) return UNKNOWN;
  return ms < 1000 ? `${ROUGH.format(Number(ms.toFixed(2)))} ms` : `${ROUGH.format(ms / 1000)} s`;
}

/** Formats a duration in the largest unit that yields at least 2, such as `90 s` or `5 min`. */
export function duration(seconds) {
  if (seconds == null) return UNKNOWN;
  const [length, unit] = [[86400, "d"], [3600, "h"], [60, "min"]].find(([it]) => seconds >= 2 * it) ?? [1, "s"];
  return `${number(Math.max(seconds, 0) / length)} ${unit}`;
}

/** Formats a timestamp in local time, including the date unless it is today. */
export function clock(ms) {
  const day = DAY.format(ms);
  return day === DAY.format(Date.now()) ? CLOCK.format(ms) : `${day}, ${CLOCK.format(ms)}`;
}

/** `n1, n2, n3 and 4 more` */
export function some(names, shown = 3) {
  const rest = names.length - shown;
  return rest > 1 ? `${names.slice(0, shown).join(", ")} and ${rest} more` : names.join(", ");
}

/** Capitalizes the first letter, unless the text starts with a name such as `n1`. */
export function capital(text) {
  return text.replace(/^[a-z](?=[a-z-]*([ :,]|$))/, (letter) => letter.toUpperCase());
}

/** Truncates long text and appends an ellipsis. */
export function shortened(text, length = 300) {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}
