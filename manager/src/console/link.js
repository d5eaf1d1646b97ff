// Says how far a linked topic is behind its source, and why partitions have stopped.

import { warning } from "./dialog.js";
import { number } from "./format.js";
import { make } from "./page.js";

/**
 * @typedef {object} Link
 * @property {string} source
 * @property {number} records
 * @property {number} lag
 * @property {number | null} lag_ms
 * @property {number} missed
 * @property {{partition: number, cause: string}[]} stopped
 */

/** From this lag on, it shows the progress. */
const BEHIND_MS = 5000;
/** How many stopped partitions it names. */
const NAMED = 10;

/** Hidden unless the topic is linked. */
export function linkBanner() {
  const element = Object.assign(warning(""), { hidden: true });
  /** @type {{lag: number, at: number} | undefined} */
  let before;

  /** @param {Link} link */
  function progress({ records, lag, lag_ms }) {
    const [fallen, elapsed] = before ? [before.lag - lag, performance.now() - before.at] : [0, 0];
    before = { lag, at: performance.now() };
    if (lag_ms === null) return "No link has started copying the topic yet.";
    const behind = `The topic is ${number(lag)} records and ${number(Math.floor(lag_ms / 1000))} s behind.`;
    if (lag === 0 || lag_ms < BEHIND_MS) return behind;
    const left = fallen > 0 ? `, about ${number(Math.ceil((lag * elapsed) / fallen / 1000))} s left` : "";
    return `${behind} ${Math.floor((100 * records) / (records + lag))} % copied${left}.`;
  }

  /** @param {Link | undefined} link */
  function update(link) {
    element.hidden = !link;
    if (!link) return;
    const lines = [
      `This topic follows cluster ${link.source}, and is read-only until it is promoted. ${progress(link)}`,
      ...(link.missed ? [`The source deleted ${number(link.missed)} records before they were copied.`] : []),
      ...link.stopped.slice(0, NAMED).map(({ partition, cause }) => `Partition ${partition} has stopped: ${cause}.`),
      ...(link.stopped.length > NAMED ? [`${number(link.stopped.length - NAMED)} more partitions have stopped.`] : []),
    ];
    element.replaceChildren(...lines.flatMap((line) => [line, make("br")]).slice(0, -1));
  }

  return { element, update };
}
