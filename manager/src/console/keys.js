// The tab with the keys of an ordered group that are held or have a backlog, each with the job that blocks it.

import { address, href } from "./address.js";
import { data, path, poll } from "./api.js";
import { number, printable } from "./format.js";
import { freshness } from "./freshness.js";
import { idLink, stateBadge } from "./job.js";
import { jobButtons } from "./job-actions.js";
import { make } from "./page.js";
import { numeric, Table } from "./table.js";
import { hint } from "./widgets.js";

/** @import { Group } from "./group.js" */
/** @import { State } from "./job.js" */
/** @import { View } from "./tabs.js" */

/**
 * @typedef {object} Backlog
 * @property {string} topic
 * @property {string} generation
 * @property {string} key
 * @property {number} blocked
 * @property {{id: string, state: State, due_ms: number | null} | null} [first]
 */

const INTERVAL_MS = 3000;

/** A key opens its jobs, unless its text is shortened or not UTF-8. @param {string} group @param {Backlog} _ */
function keyLink(group, { key }) {
  const text = make("code", { className: "clamped" }, printable(key));
  if (!key || /\u2026$|\ufffd/.test(key)) return text;

  const target = `${href(address().section, group, "jobs")}?${new URLSearchParams({ q: key })}`;
  return make("a", { href: target, className: "name" }, text);
}

/** @param {string} group @param {() => void} reload @returns {import("./table.js").Column<Backlog>[]} */
function columns(group, reload) {
  /** @param {Backlog} _ */
  function firstJob({ topic, first }) {
    if (!first) return "\u2013";
    return make("span", { className: "badges" }, idLink({ group, topic, id: first.id }), stateBadge(first));
  }

  /** @param {Backlog} _ */
  const action = ({ topic, generation, key, first }) =>
    first ? jobButtons({ ...first, group, topic, generation, key }, reload) : "";

  return [
    { title: "Key", cell: (backlog) => keyLink(group, backlog), className: "job" },
    { title: "First job", cell: firstJob, className: "reason" },
    numeric("Blocked jobs", ({ blocked }) => blocked, number, "blocked"),
    { title: "", cell: action, className: "controls" },
  ];
}

/** @param {AbortSignal} signal @param {Group} group @param {() => void} onChange @returns {View<Group>} */
export function keysTab(signal, { group, partitions }, onChange) {
  const topics = [...new Set(partitions.map(({ topic }) => topic))];

  function refresh() {
    reload();
    onChange();
  }

  /** Each list of jobs comes with the keys, and that of failing jobs is usually empty. @param {string} topic */
  async function keysOf(topic) {
    const query = new URLSearchParams({ consumer: group, state: "failing", max: "1" });
    /** @type {{keys?: Backlog[], generation: string}} */
    const { keys = [], generation } = await data(`${path`/topics/${topic}/jobs`}?${query}`, { signal });
    return keys.map((backlog) => ({ ...backlog, topic, generation }));
  }

  /** @type {Table<Backlog>} */
  const table = new Table("Held and blocked keys", (it) => `${it.generation}/${it.key}`, columns(group, refresh));
  const problem = freshness();
  const reload = poll(signal, INTERVAL_MS, problem.report, async () => {
    table.update((await Promise.all(topics.map(keysOf))).flat(), "No key is held, and no job is blocked.");
  });

  table.element.classList.add("jobs", "backlogs");
  const limit = hint("At most ten keys are listed: first the held keys, and then those with the most blocked jobs.");
  return { content: [problem.element, table.element, limit] };
}
