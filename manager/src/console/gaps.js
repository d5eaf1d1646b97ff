// Why an answer lacks rows or figures, in words.

import { number, runs } from "./format.js";

const MAX_NAMED = 3;

/** @param {{lag: number | null, redrive_position?: boolean}} group */
export const lacksLag = ({ lag, redrive_position }) => lag === null && !redrive_position;

/**
 * Why a list of groups or queues is incomplete. Empty if it is complete.
 * @param {{complete: boolean, cause?: string | null}} answer @param {{group: string}[]} unknown Those without figures.
 */
export function gapOf({ complete, cause }, unknown) {
  if (!complete) return cause ?? "a broker does not respond";
  if (!unknown.length) return "";

  const names = unknown.slice(0, MAX_NAMED).map(({ group }) => group);
  const others = unknown.length > MAX_NAMED ? ` and ${number(unknown.length - MAX_NAMED)} more` : "";
  return `no leader responds for a partition of ${names.join(", ")}${others}`;
}

/** Why the page of a topic or a group has dashes in place of figures. @param {{partition: number}[]} silent */
export function leaderWarnings(silent) {
  if (!silent.length) return [];

  const numbers = runs([...new Set(silent.map(({ partition }) => partition))]);
  return [`No leader responds for partition ${numbers}, so the figures that include it are unknown.`];
}
