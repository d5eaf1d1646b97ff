// Finds records in a topic. A broker reads for a moment per request, so a search shows progress and stops at any time.

import { data, isTransient, path, rest, restAfter } from "./api.js";
import { visible } from "./page.js";

/** @import { Message } from "./record.js" */
/** @import { Topic } from "./topic.js" */
/** @typedef {Record<string, [from: number, end: number]>} Ranges By partition. */
/** @typedef {{from: string, partition?: number, key?: string, filter: string}} Wanted */
/** @typedef {{message: Message, time: number}} Ranked `time` is the latest timestamp of the matches up to this one. */

/** How many records a search finds before it waits to be asked for more. */
const PAGE = 50;
/** The most records that a tail keeps. */
const TAIL = 200;
const TAIL_REST_MS = 500;
/** The first look at the ends of all partitions covers about this many records. */
const FIRST_LOOK = 2000;
const MAX_WINDOW = 100_000;
const MAX_PER_REQUEST = 1000;

/** @param {Message} message */
export const identity = ({ partition, offset }) => `${partition}/${offset}`;

/** @param {Message} one @param {Message} other */
const newestFirst = (one, other) =>
  other.timestamp_ms - one.timestamp_ms || other.offset - one.offset || other.partition - one.partition;

/** By time, but each partition keeps its order. @param {Ranked} one @param {Ranked} other */
const oldestFirst = (one, other) =>
  one.time - other.time || one.message.partition - other.message.partition || one.message.offset - other.message.offset;

/** The text inside the quotes, if the whole filter is one quoted text. @param {string} filter */
export const unquoted = (filter) => filter.trim().match(/^(["'])((?:(?!\1).)+)\1$/s)?.[2];

/** @param {Ranges} ranges */
const length = (ranges) => Object.values(ranges).reduce((sum, [from, end]) => sum + Math.max(0, end - from), 0);

export class Search {
  /** In the order in which they are shown. @type {Message[]} */
  messages = [];
  /** The offsets that were read. */
  scanned = 0;
  /** The offsets that are left. */
  remaining = 0;
  /** The batches that were too large to read. */
  skipped = 0;
  /** Why the first value that names a schema was not decoded. @type {string | undefined} */
  undecoded;
  /** How the broker has read the filter. @type {string | undefined} */
  understood;
  /** The offsets that a tail has left out to keep up. */
  passed = 0;
  /** The partitions without a leader. @type {Set<number>} */
  unavailable = new Set();
  /** Why a tail waits. @type {unknown} */
  trouble;
  /** The offsets of the topic when a search from its end began. */
  #whole = 0;
  /** What is left to read. @type {Ranges | undefined} */
  #left;
  /** The matches of a forward search, of which only the first are shown. @type {Ranked[]} */
  #matches = [];
  /** How many matches the finished pages of a forward search contain. */
  #settled = 0;
  #topic;
  #wanted;

  /** @param {string} topic @param {Wanted} wanted `from` is `newest`, `live`, or a place that the broker knows. */
  constructor(topic, wanted) {
    this.#topic = topic;
    this.#wanted = wanted;
  }

  /**
   * Finds one more page of records, or follows the topic. After an abort, the next call goes on.
   * @param {AbortSignal} signal @param {() => void} onProgress
   */
  run(signal, onProgress) {
    if (this.#wanted.from === "newest") return this.#backward(signal, onProgress);
    return this.#wanted.from === "live" ? this.#tail(signal, onProgress) : this.#forward(signal, onProgress);
  }

  /** Lets a tail read the partitions that were added since it began, from their start. @param {number} partitions */
  grow(partitions) {
    const left = this.#left;
    if (!left || this.#wanted.from !== "live" || this.#wanted.partition !== undefined) return;

    for (let partition = 0; partition < partitions; partition++) {
      if (!this.unavailable.has(partition)) left[partition] ??= [0, 0];
    }
  }

  /**
   * One request. Only a tail waits for partitions without a leader.
   * @param {{from?: string, next?: Ranges, max: number, follow?: boolean}} step @param {AbortSignal} signal
   * @returns {Promise<{messages: Message[], next: Ranges, scanned: number}>}
   */
  async #step(step, signal) {
    const { partition, key, filter } = this.#wanted;
    const text = unquoted(filter);
    const json = { ...step, partition, key, filter: text ?? filter, fields: !text && /[=<>~]/.test(filter) };
    const found = await data(path`/topics/${this.#topic}/search`, { method: "POST", json, signal });
    signal.throwIfAborted();
    this.scanned += found.scanned;
    this.skipped += found.skipped;
    this.understood = found.understood;
    this.undecoded ??= found.undecoded?.reason;
    for (const partition of this.unavailable) if (partition in found.next) this.unavailable.delete(partition);
    for (const partition of found.unavailable) {
      this.unavailable.add(partition);
      if (!step.follow) delete found.next[partition];
    }
    if (!found.scanned && length(found.next) && !step.follow) await rest(TAIL_REST_MS, signal);
    return found;
  }

  /**
   * Merges the partitions by time. A partition is done for this page when it has a match that is too new for the page.
   * @param {AbortSignal} signal @param {() => void} onProgress
   */
  async #forward(signal, onProgress) {
    const full = this.#settled + PAGE;
    if (!this.#left) this.#keep(await this.#step({ from: this.#wanted.from, max: PAGE + 1 }, signal), {});

    for (;;) {
      const left = this.#left ?? {};
      const tooNew = this.#matches.slice(full);
      this.messages = this.#matches.slice(0, full).map(({ message }) => message);
      this.remaining = length(left) + tooNew.length;
      onProgress();

      const done = new Set(tooNew.map(({ message }) => message.partition));
      const open = Object.entries(left).filter(([at]) => !done.has(Number(at)));
      if (!open.length) break;

      const next = Object.fromEntries(open);
      this.#keep(await this.#step({ next, max: Math.min(PAGE * open.length, MAX_PER_REQUEST) }, signal), next);
    }
    this.#settled = full;
  }

  /** Adds a response to a forward search. @param {{messages: Message[], next: Ranges}} found @param {Ranges} asked */
  #keep({ messages, next }, asked) {
    const waiting = Object.entries(this.#left ?? {}).filter(([at]) => !(at in asked));
    this.#left = { ...Object.fromEntries(waiting), ...next };

    const times = new Map(this.#matches.map(({ message, time }) => [message.partition, time]));
    for (const message of messages.sort((one, other) => one.offset - other.offset)) {
      const time = Math.max(message.timestamp_ms, times.get(message.partition) ?? -Infinity);
      times.set(message.partition, time);
      this.#matches.push({ message, time });
    }
    this.#matches.sort(oldestFirst);
  }

  /** @param {AbortSignal} signal @returns {Promise<Ranges>} */
  async #everything(signal) {
    /** @type {Topic} */
    const { partitions } = await data(path`/topics/${this.#topic}`, { signal });
    const chosen = partitions.filter(({ partition }) => partition === (this.#wanted.partition ?? partition));
    if (!chosen.length) throw new Error(`topic '${this.#topic}' has no partition ${this.#wanted.partition}`);
    for (const { partition, end } of chosen) if (end === null) this.unavailable.add(partition);
    return Object.fromEntries(chosen.map(({ partition, start, end }) => [partition, [start ?? 0, end ?? 0]]));
  }

  /**
   * Logs can only be read forward, so this reads growing windows from their ends. A partition is done for this page
   * when it has a match that is too old for the page. The next page begins at that match.
   * @param {AbortSignal} signal @param {() => void} onProgress
   */
  async #backward(signal, onProgress) {
    const left = (this.#left ??= await this.#everything(signal));
    this.#whole ||= length(left);
    const [earlier, known] = [this.messages, new Set(this.messages.map(identity))];
    /** @type {Message[]} */
    let page = [];
    /** The offset of the last match that is too old, by partition. @type {Map<number, number>} */
    const tooOld = new Map();
    const unfinished = () => Object.entries(left).filter(([at, [from, end]]) => from < end && !tooOld.has(Number(at)));
    let window = Math.min(PAGE + 1, Math.ceil(FIRST_LOOK / Math.max(1, unfinished().length)));
    try {
      for (let open = unfinished(); open.length; open = unfinished(), window = Math.min(4 * window, MAX_WINDOW)) {
        /** @type {Ranges} */
        const windows = Object.fromEntries(open.map(([at, [from, end]]) => [at, [Math.max(from, end - window), end]]));
        const beyond = length(left) - length(windows);
        for (let next = windows; length(next);) {
          const found = await this.#step({ next, max: MAX_PER_REQUEST }, signal);
          page = [...page, ...found.messages.filter((message) => !known.has(identity(message)))].sort(newestFirst);
          for (const { partition, offset } of page.splice(PAGE)) {
            tooOld.set(partition, Math.max(offset, tooOld.get(partition) ?? 0));
          }
          next = found.next;
          this.messages = [...earlier, ...page];
          this.remaining = beyond + length(next);
          onProgress();
        }
        for (const [at, range] of open) range[1] = this.unavailable.has(Number(at)) ? range[0] : windows[at][0];
      }
    } finally {
      for (const [partition, offset] of tooOld) left[partition][1] = Math.max(left[partition][1], offset + 1);
      this.remaining = length(left);
      // What is left is read again, and must not count twice.
      this.scanned = Math.min(this.scanned, this.#whole - this.remaining);
    }
  }

  /** @param {AbortSignal} signal @param {() => void} onProgress */
  async #tail(signal, onProgress) {
    const isFiltered = Boolean(this.#wanted.filter || this.#wanted.key);
    for (;;) {
      const begun = performance.now();
      try {
        await this.#join(signal);
        const found = await this.#step({ next: this.#left, max: TAIL, follow: true }, signal);
        this.messages = [...found.messages.sort(newestFirst), ...this.messages].slice(0, TAIL);
        this.#left = { ...this.#left, ...found.next };
        if (!isFiltered) this.#keepUp(found.next);
        this.remaining = length(found.next);
        this.trouble = undefined;
      } catch (error) {
        if (signal.aborted || !isTransient(error)) throw error;
        this.trouble = error;
      }
      onProgress();
      if (this.trouble || !isFiltered || !this.remaining || this.unavailable.size)
        await rest(restAfter(performance.now() - begun, TAIL_REST_MS), signal);
      await visible();
    }
  }

  /** A tail begins at the end of each partition, as soon as that has a leader. @param {AbortSignal} signal */
  async #join(signal) {
    const left = this.#left;
    if (left && [...this.unavailable].every((partition) => partition in left)) return;
    const { next } = await this.#step({ from: "latest", max: 1, follow: true }, signal);
    this.#left = { ...next, ...left };
  }

  /** Leaves out what a person could not read anyway. @param {Ranges} ranges */
  #keepUp(ranges) {
    if (length(ranges) <= MAX_PER_REQUEST) return;
    const behind = Object.values(ranges).filter(([from, end]) => from < end);
    for (const range of behind) {
      const from = Math.max(range[0], range[1] - Math.floor(TAIL / behind.length));
      this.passed += from - range[0];
      range[0] = from;
    }
  }
}
