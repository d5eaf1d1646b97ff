// Values over time. The cluster stores no history, so the browser keeps what it has seen.

/** How far back a series reaches. */
export const SPAN_MS = 15 * 60_000;
const MAX_GROUPS = 600;

/** @typedef {{time: number, value: number | null}} Sample The value is null if it was not known. */

/** By their names, the least recently extended one first. @type {Map<string, Sample[]>} */
const all = new Map();

/** Adds a sample to a series, and returns the series. @param {string} name @param {number | null} value */
export function extend(name, value) {
  const time = Date.now();
  const isRecent = (/** @type {Sample} */ sample) => sample.time > time - SPAN_MS;
  const samples = [...(all.get(name) ?? []).filter(isRecent), { time, value }];
  all.delete(name);
  all.set(name, samples);
  for (const [other, past] of all) {
    if (isRecent(past[past.length - 1])) break;
    all.delete(other);
  }
  return samples;
}

/**
 * Puts earlier samples in place of those of their time, and returns the series.
 * @param {string} name @param {Sample[]} past
 */
export function precede(name, past) {
  const [first, last] = [past[0].time, past[past.length - 1].time];
  const known = all.get(name) ?? [];
  const samples = [...known.filter(({ time }) => time < first), ...past, ...known.filter(({ time }) => time > last)];
  all.set(name, samples);
  return samples;
}

/** @param {string} group @param {number | null} lag */
export const extendLag = (group, lag) => extend(`lag ${group}`, lag);

/**
 * The groups of a list whose lag is worth its memory, the greatest lag first.
 * @template {{lag: number | null}} Group
 * @param {Group[]} groups
 */
export const remembered = (groups) =>
  [...groups].sort((one, other) => (other.lag ?? 0) - (one.lag ?? 0)).slice(0, MAX_GROUPS);
