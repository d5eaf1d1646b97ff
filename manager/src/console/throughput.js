// The records per second of a topic: measured by its end offsets, and for the time before that by timestamps.

import { data, path } from "./api.js";
import { total } from "./format.js";
import { extend, precede } from "./series.js";

/** @import { Sample } from "./series.js" */
/** @import { Partition } from "./topic.js" */

/** A rate is the average of this time, or each batch of a producer would be a spike. */
const AVERAGE_MS = 10_000;
const PAST_STEP_MS = 15_000;
export const PAST_MS = 5 * 60_000;
/** Each step looks up a time in every partition, which is too much work for a larger topic. */
const PAST_MAX_PARTITIONS = 200;

/** @typedef {{time: number, position: number | null}} Reading The position is the sum of one offset per partition. */

/** @param {Reading} earlier @param {Reading} later */
function perSecond(earlier, later) {
  if (earlier.position === null || later.position === null || later.position < earlier.position) return null;
  return ((later.position - earlier.position) * 1000) / Math.max(1, later.time - earlier.time);
}

export class Throughput {
  /** @type {Reading[]} */
  #recent = [];
  #topic;
  #series;
  #show;
  #signal;

  /** @param {string} topic @param {(samples: Sample[]) => void} show @param {AbortSignal} signal */
  constructor(topic, show, signal) {
    this.#topic = topic;
    this.#series = `records ${topic}`;
    this.#show = show;
    this.#signal = signal;
  }

  /** @param {Partition[]} partitions As they are now. */
  add(partitions) {
    const now = { time: Date.now(), position: total(partitions.map(({ end }) => end)) };
    const earlier = this.#recent.find(({ time }) => time >= now.time - AVERAGE_MS) ?? this.#recent.at(-1);
    this.#recent = [...this.#recent.filter(({ time }) => time >= now.time - AVERAGE_MS), now];
    if (earlier) this.#show(extend(this.#series, perSecond(earlier, now)));
    // The chart does without the past if the user may not read the topic.
    else if (partitions.length <= PAST_MAX_PARTITIONS) this.#recall(now.time, partitions).catch(() => {});
    else this.#show(extend(this.#series, null));
  }

  /** @param {number} now @param {Partition[]} partitions */
  async #recall(now, partitions) {
    const start = total(partitions.map(({ start }) => start));
    /** @type {Sample[]} */
    const past = [];
    // Not the end offsets: if this computer's clock is late, the records since then would make a spike.
    let later = { time: now, position: await this.#positionAt(now) };
    while (later.time >= now - PAST_MS && later.position !== null) {
      const time = later.time - PAST_STEP_MS;
      const earlier = { time, position: later.position === start ? start : await this.#positionAt(time) };
      past.unshift({ time: later.time, value: perSecond(earlier, later) });
      this.#show(precede(this.#series, past));
      later = earlier;
    }
  }

  /** @param {number} time */
  async #positionAt(time) {
    const json = { from: new Date(time).toISOString(), max: 1, follow: true };
    const found = await data(path`/topics/${this.#topic}/search`, { method: "POST", json, signal: this.#signal });
    /** @type {[number, number][]} */
    const ranges = Object.values(found.next);
    return found.unavailable.length ? null : ranges.reduce((sum, [from]) => sum + from, -found.scanned);
  }
}
