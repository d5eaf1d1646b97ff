// The dialogs that change a whole queue: pause, resume, retry and purge.

import { data, path } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { count } from "./page.js";
import { redrive } from "./redrive.js";
import { button, field, select } from "./widgets.js";

/** @import { KnownJobs } from "./queue.js" */

/** @param {string} queue @param {string} verb @param {string} [query] */
const post = (queue, verb, query = "") => data(path`/queues/${queue}/${verb}` + query, { method: "POST" });

/** @param {string} queue @param {boolean} pauses @param {() => void} reload */
function setPaused(queue, pauses, reload) {
  const action = pauses ? "Pause" : "Resume";
  const effect = pauses
    ? "Workers get no further jobs. Running jobs finish, and the queue still accepts new jobs."
    : "Workers get the queue's jobs again.";

  openDialog({
    title: `${action} queue ${queue}?`,
    content: [warning(effect)],
    action,
    async submit() {
      await post(queue, action.toLowerCase());
      reload();
      return `Queue ${queue} was ${pauses ? "paused" : "resumed"}.`;
    },
  });
}

/** @param {string} queue @param {() => void} reload */
function retry(queue, reload) {
  const all = select("all", [
    ["false", "Jobs that are held, or wait after a failed attempt"],
    ["true", "Scheduled jobs too"],
  ]);

  openDialog({
    title: `Retry the delayed and held jobs of ${queue} now?`,
    content: [warning("The jobs become due now, and keep their attempts."), field("Which jobs", all)],
    action: "Retry now",
    async submit() {
      const { retried } = await post(queue, "retry", `?all=${all.value}`);
      reload();
      return `Made ${count(retried, "job")} due now.`;
    },
  });
}

/** @param {string} queue @param {() => void} reload */
function purge(queue, reload) {
  const effect =
    "This cancels all waiting, blocked and delayed jobs, so they never run. Running jobs finish, and failed jobs " +
    "are kept.";

  openDialog({
    title: `Purge queue ${queue}?`,
    content: [warning(effect)],
    action: "Purge the queue",
    dismiss: "Keep the jobs",
    destroys: true,
    async submit() {
      const { purged } = await post(queue, "purge");
      reload();
      return `Purged ${count(purged, "job")}.`;
    },
  });
}

/** @param {string} queue @param {KnownJobs} jobs @param {() => void} reload */
export function queueButtons(queue, jobs, reload) {
  const pauses = !jobs?.paused;
  return [
    button(pauses ? "Pause" : "Resume", () => setPaused(queue, pauses, reload)),
    button("Retry", () => retry(queue, reload), { title: "Make delayed and held jobs due now" }),
    button("Redrive", () => redrive(queue, [{ topic: queue }], reload), { title: "Send the failed jobs again" }),
    button("Purge", () => purge(queue, reload), { className: "danger", title: "Cancel all unfinished jobs" }),
  ];
}
