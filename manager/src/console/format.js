// Numbers, times and names as people read them.

const UNKNOWN = "\u2013";
const MAX_RUN_NUMBERS = 24;
const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** @typedef {number | null | undefined} Known A number that the cluster may not know now. */

/** @param {Known} value */
export const number = (value) => (typeof value === "number" ? WHOLE.format(value) : UNKNOWN);

/** Such as 12.5K. @param {Known} value */
export const short = (value) => (typeof value === "number" ? SHORT.format(value) : UNKNOWN);

/** @param {Known} perSecond */
export const rate = (perSecond) =>
  typeof perSecond === "number" ? `${perSecond < 10 ? Number(perSecond.toFixed(1)) : number(perSecond)}/s` : UNKNOWN;

/** In powers of 1,000, as the command line shows sizes. @param {Known} bytes */
export function size(bytes) {
  if (typeof bytes !== "number") return UNKNOWN;
  const power = Math.min(5, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return power ? `${(bytes / 1000 ** power).toFixed(1)} ${"kMGTP"[power - 1]}B` : `${Math.round(bytes)} B`;
}

/** @type {[number, string][]} */
const UNITS = [
  [86_400_000, "d"],
  [3_600_000, "h"],
  [60_000, "min"],
  [1000, "s"],
];

/** @param {number} milliseconds */
export function duration(milliseconds) {
  const [length, unit] = UNITS.find(([length]) => milliseconds >= length) ?? [1, "ms"];
  return `${Number((milliseconds / length).toFixed(1))} ${unit}`;
}

/** Exact, as a person would type it: 36h. @param {number} milliseconds */
export function typedDuration(milliseconds) {
  const [length, unit] = UNITS.find(([length]) => milliseconds % length === 0) ?? [1, "ms"];
  return `${milliseconds / length}${unit}`;
}

/** The reverse of `typedDuration`, in milliseconds. @param {string} text */
export function parseDuration(text) {
  const [, amount, typedUnit] = text.trim().match(/^(\d+(?:\.\d+)?) ?([a-z]*)$/) ?? [];
  const length = typedUnit === "ms" || amount === "0" ? 1 : UNITS.find(([, unit]) => unit === typedUnit)?.[0];
  if (!length) throw new Error(`'${text}' is not a duration: write a number and a unit, such as 30s, 5min, 2h or 7d`);
  return Math.round(Number(amount) * length);
}

/** Local time, such as 2026-03-01 14:30:00.000. Producers may set any number as a timestamp. @param {number} time */
export function moment(time) {
  if (time < 0) return UNKNOWN;
  const local = new Date(time - new Date(time).getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? String(time) : local.toISOString().replace("T", " ").slice(0, -1);
}

/** The sum of all values, or null if one is not known. @param {Known[]} values @returns {number | null} */
export const total = (values) =>
  values.reduce((/** @type {number | null} */ sum, value) => (sum === null || value == null ? null : sum + value), 0);

/** Numbers in ascending order, with runs joined: 0-3, 7. @param {number[]} numbers */
export function runs(numbers) {
  const sorted = [...numbers].sort((one, other) => one - other);
  const parts = sorted.map((value, at) => {
    const [isFirst, isLast] = [sorted[at - 1] !== value - 1, sorted[at + 1] !== value + 1];
    if (isFirst) return `${at ? ", " : ""}${value}`;
    return isLast ? `\u2013${value}` : "";
  });
  const shown = parts.filter(Boolean);
  return shown.slice(0, MAX_RUN_NUMBERS).join("") + (shown.length > MAX_RUN_NUMBERS ? " \u2026" : "");
}

/** Spells out the characters that are invisible or that reverse the text around them. @param {string} text */
export const printable = (text) =>
  text.replace(
    /(?![\t\n\r])[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );

/** The message of an error, as a sentence. @param {unknown} error */
export function sentence(error) {
  const text = printable(error instanceof Error ? error.message : String(error));
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}${/[.!?]$/.test(text) ? "" : "."}`;
}

/** Whether a name contains what was typed, in any letter case. @param {string} name @param {string} typed */
export const contains = (name, typed) => name.toLowerCase().includes(typed.trim().toLowerCase());
