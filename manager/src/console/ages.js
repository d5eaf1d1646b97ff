// Lag as an age: how old the first record is that a group has not read. A search finds its timestamp.

import { data, Failure, path } from "./api.js";

/** @import { Position } from "./group.js" */

/** One look covers this many partitions of a group, those with the greatest lag first. */
const MAX_PARTITIONS = 100;
const MAX_TOPICS = 5;

/** @param {Position} position */
const place = ({ topic, partition, committed }) => `${topic}/${partition}/${committed}`;

/** The ages of one consumer group. */
export class Ages {
  /** The timestamp at each place. @type {Map<string, number>} */
  #times = new Map();
  /** The topics that the user may not read. Each denial is a line in the audit log. @type {Set<string>} */
  #denied = new Set();

  /** In milliseconds, or null if it is not known. @param {Position} position */
  of(position) {
    const time = this.#times.get(place(position));
    if (position.lag === 0) return 0;
    return time === undefined || time < 0 ? null : Math.max(0, Date.now() - time);
  }

  /** The greatest of the ages that are known. @param {Position[]} positions */
  oldest(positions) {
    const known = positions.filter(({ lag }) => lag).flatMap((position) => this.of(position) ?? []);
    return known.length ? known.reduce((most, age) => Math.max(most, age)) : null;
  }

  /** Finds the timestamps that it lacks. A failure leaves them unknown. @param {Position[]} positions */
  async look(positions) {
    const lagging = positions.filter(({ lag, topic }) => lag && !this.#denied.has(topic));
    const worst = lagging.sort((one, other) => Number(other.lag) - Number(one.lag)).slice(0, MAX_PARTITIONS);
    const current = new Set(worst.map(place));
    this.#times = new Map([...this.#times].filter(([key]) => current.has(key)));
    const unknown = worst.filter((position) => !this.#times.has(place(position)));
    const topics = [...new Set(unknown.map(({ topic }) => topic))].slice(0, MAX_TOPICS);
    const inTopic = (/** @type {string} */ name) => unknown.filter(({ topic }) => topic === name);
    await Promise.all(topics.map((topic) => this.#search(topic, inTopic(topic))));
  }

  /** @param {string} topic @param {Position[]} positions */
  async #search(topic, positions) {
    const next = Object.fromEntries(
      positions.map(({ partition, committed, end }) => [partition, [committed ?? 0, end]]),
    );
    try {
      const json = { next, max: positions.length };
      /** @type {{messages: import("./record.js").Message[]}} */
      const { messages } = await data(path`/topics/${topic}/search`, { method: "POST", json });
      for (const position of positions) {
        const found = messages.filter(({ partition }) => partition === position.partition);
        const [first] = found.sort((one, other) => one.offset - other.offset);
        if (first) this.#times.set(place(position), first.timestamp_ms);
      }
    } catch (error) {
      if (error instanceof Failure && error.status === 403) this.#denied.add(topic);
    }
  }
}
