// The page with all queues, their figures and their controls.

import { data, poll } from "./api.js";
import { contains } from "./format.js";
import { freshness } from "./freshness.js";
import { gapOf } from "./gaps.js";
import { make } from "./page.js";
import { queueTable } from "./queue.js";
import { queueButtons } from "./queue-actions.js";
import { createQueue } from "./queue-settings.js";
import { button, card, finder, heading } from "./widgets.js";

/** @import { Jobs, Queue } from "./queue.js" */
/** @typedef {{name: string, workers: number} & (Jobs | {waiting?: undefined})} Listed */

const INTERVAL_MS = 2000;

/** @param {Listed} listed @returns {Queue} */
const asQueue = (listed) => ({
  group: listed.name,
  members: listed.workers,
  topics: { [listed.name]: null },
  jobs: listed.waiting === undefined ? null : listed,
});

/** @param {AbortSignal} signal */
export function queuesPage(signal) {
  /** @type {Queue[] | undefined} */
  let queues;
  /** @param {Queue} queue */
  const controls = ({ group, jobs }) => make("span", { className: "badges" }, ...queueButtons(group, jobs, reload));
  const table = queueTable([{ title: "", cell: controls, className: "controls" }]);
  const box = finder("Find queues", draw);
  const problem = freshness();
  let gap = "";

  function draw() {
    if (!queues) return;
    const shown = queues.filter(({ group }) => contains(group, box.value));
    table.update(shown, queues.length ? "No queues match your search." : "There are no queues that you may see.", gap);
  }

  const reload = poll(signal, INTERVAL_MS, problem.report, async () => {
    /** @type {{queues: Listed[], complete: boolean}} */
    const found = await data("/queues", { signal });
    queues = found.queues.map(asQueue);
    gap = gapOf(found, queues.filter(({ jobs }) => !jobs));
    draw();
  });

  const create = button("Create queue", createQueue, { className: "primary" });
  return [heading("Queues", box, create), problem.element, card(table.element)];
}
