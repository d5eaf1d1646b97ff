// Reads one page of jobs from lists that follow each other. The brokers filter and sort each list.

import { data, path } from "./api.js";
import { PAGE_ROWS } from "./table.js";

/** @import { Job } from "./jobs.js" */

/**
 * @typedef {object} Source One list of a share group's jobs in one topic.
 * @property {string} name The lists follow each other in the order of their names.
 * @property {(query: Record<string, string>, signal: AbortSignal) => Promise<{jobs: Job[], cursor?: string}>} read
 */

/** @typedef {{partition: number, offset: number}} Letter */
/** @typedef {{source: string, cursor?: string}} Place Where a page begins. */
/** @typedef {{jobs: Job[], errors: unknown[], next?: Place}} Page */

/** Each list without a leader takes seconds to fail, so a page ends after so many errors. */
const MAX_ERRORS = 3;

/** @param {string} group @param {string} topic @param {Record<string, string>} [filter] @returns {Source} */
export const unfinishedJobs = (group, topic, filter) => ({
  name: `1 ${group} ${topic}`,
  async read(query, signal) {
    const parameters = new URLSearchParams({ consumer: group, ...query, ...filter });
    /** @type {{jobs: Job[], next_cursor: string | null, generation: string}} */
    const { jobs, next_cursor, generation } = await data(`${path`/topics/${topic}/jobs`}?${parameters}`, { signal });
    return { jobs: jobs.map((job) => ({ ...job, group, topic, generation })), cursor: next_cursor ?? undefined };
  },
});

/** @param {string} group @param {string} topic @returns {Source} */
export const deadLetters = (group, topic) => ({
  name: `2 ${group} ${topic}`,
  async read(query, signal) {
    const target = `${path`/topics/${topic}/dead-letters`}?${new URLSearchParams({ consumer: group, ...query })}`;
    /** @type {{dead_letters: (Job & Letter)[], next_cursor: string | null, generation: string}} */
    const { dead_letters, next_cursor, generation } = await data(target, { signal });

    /** @type {Job[]} */
    const jobs = dead_letters.map(({ partition, offset, ...job }) => {
      return { ...job, group, topic, generation, state: "failed", letter: { partition, offset } };
    });
    return { jobs, cursor: next_cursor ?? undefined };
  },
});

/**
 * A broker ends a long search early, so a page can take many requests.
 * @param {Source[]} sources @param {Place} from @param {Record<string, string>} query
 * @param {AbortSignal} signal @param {(jobs: Job[]) => void} onProgress
 * @returns {Promise<Page>}
 */
export async function readPage(sources, from, query, signal, onProgress) {
  const rest = sources.filter(({ name }) => name >= from.source).sort((one, other) => (one.name < other.name ? -1 : 1));
  /** @type {Page} */
  const page = { jobs: [], errors: [] };
  let cursor = rest[0]?.name === from.source ? from.cursor : undefined;

  while (rest.length && page.jobs.length < PAGE_ROWS && page.errors.length < MAX_ERRORS) {
    const max = String(PAGE_ROWS - page.jobs.length);
    try {
      const found = await rest[0].read({ ...query, max, ...(cursor && { cursor }) }, signal);
      page.jobs.push(...found.jobs);
      cursor = found.cursor;
    } catch (error) {
      page.errors.push(error);
      cursor = undefined;
    }

    signal.throwIfAborted();
    if (!cursor) rest.shift();
    onProgress(page.jobs);
  }
  return { ...page, next: rest[0] && { source: rest[0].name, cursor } };
}
