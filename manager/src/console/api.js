// Requests for data. The manager relays them to a broker, which applies the ACLs of the user who has logged in.

import { visible } from "./page.js";
import { send } from "./session.js";

/** The manager itself gives up after 9 s. */
const WITHIN_MS = 15_000;
/** After a request, a page rests at least this many times as long as the request took. */
const REST_FACTOR = 4;
/** Each denial is a line in the audit log, so a page waits this long before it asks again. */
export const AFTER_DENIAL_MS = 10_000;

/** A request has failed. The status is 0 if there was no response. */
export class Failure extends Error {
  /** @param {string} message @param {number} status */
  constructor(message, status) {
    super(message);
    this.status = status;
  }
}

/** Whether asking again soon may help. @param {unknown} error */
export const isTransient = (error) => error instanceof Failure && (error.status === 0 || error.status >= 500);

/** @param {unknown} error @param {number[]} statuses */
export const hasStatus = (error, ...statuses) => error instanceof Failure && statuses.includes(error.status);

/**
 * A tag for paths: it escapes each value, so that a name cannot lead to another endpoint.
 * @param {TemplateStringsArray} texts @param {string[]} names
 */
export function path(texts, ...names) {
  if (names.some((name) => name === "." || name === "..")) {
    throw new Failure("a browser cannot request the names '.' and '..': use the command line", 400);
  }
  return String.raw(texts, ...names.map(encodeURIComponent));
}

/**
 * @typedef {object} Options
 * @property {string} [method]
 * @property {unknown} [json] The body, as JSON.
 * @property {BodyInit} [body]
 * @property {AbortSignal} [signal]
 */

/** Sends a request to the manager, and returns its JSON. @param {string} target @param {Options} options */
export async function request(target, { method = "GET", json, body, signal } = {}) {
  const signals = [AbortSignal.timeout(WITHIN_MS), ...(signal ? [signal] : [])];
  let response, text;
  try {
    body ??= json === undefined ? undefined : JSON.stringify(json);
    response = await send(target, { method, body, signal: AbortSignal.any(signals) });
    text = await response.text();
  } catch {
    signal?.throwIfAborted();
    const isChange = method !== "GET" && !target.endsWith("/search");
    throw new Failure(`the manager does not respond${isChange ? ". The change may still have been made" : ""}`, 0);
  }
  if (response.ok) return JSON.parse(text);
  const isJson = response.headers.get("content-type") === "application/json";
  const message = (isJson ? JSON.parse(text).error : text.trim()) || `status ${response.status}`;
  throw new Failure(message, response.status);
}

/** The same for an endpoint of a broker. @param {string} target @param {Options} [options] */
export const data = (target, options) => request(`/v1/data${target}`, options);

/** @param {AbortSignal} [signal] @returns {Promise<{user: string | null, sees_cluster: boolean}>} */
export const whoAmI = (signal) => request("/v1/me", { signal });

/**
 * Waits, but no longer than until one of the signals aborts.
 * @param {number} milliseconds @param {AbortSignal[]} signals @returns {Promise<void>}
 */
export function rest(milliseconds, ...signals) {
  const end = AbortSignal.any([AbortSignal.timeout(milliseconds), ...signals]);
  return new Promise((resolve) => (end.aborted ? resolve() : end.addEventListener("abort", () => resolve())));
}

/** A slow cluster is asked less often. @param {number} took @param {number} least Both in milliseconds. */
export const restAfter = (took, least) => Math.round(Math.max(least, Math.min(REST_FACTOR * took, WITHIN_MS)));

/**
 * How often to ask for offsets. The response has about 100 bytes for each partition.
 * @param {unknown[]} [partitions]
 */
export const offsetsInterval = (partitions = []) => (partitions.length > 1000 ? 10_000 : 2000);

/**
 * Calls `load` again and again while the page is open and visible. Returns a function that loads again at once.
 * @param {AbortSignal} signal
 * @param {number | (() => number)} interval In milliseconds.
 * @param {(error?: unknown) => void} report Gets each error, and nothing after a success.
 * @param {() => Promise<void>} load
 */
export function poll(signal, interval, report, load) {
  let waking = new AbortController();
  (async () => {
    while (!signal.aborted) {
      const begun = performance.now();
      let least = 0;
      waking = new AbortController();
      try {
        await load();
        if (signal.aborted) return;
        report();
      } catch (error) {
        if (signal.aborted) return;
        report(error);
        if (hasStatus(error, 403)) least = AFTER_DENIAL_MS;
      }
      const took = performance.now() - begun;
      least ||= typeof interval === "number" ? interval : interval();
      await rest(restAfter(took, least), signal, waking.signal);
      await visible();
    }
  })();
  return () => waking.abort();
}
