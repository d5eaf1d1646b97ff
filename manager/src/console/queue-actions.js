// The dialogs that change a whole queue: pause, resume, retry, purge and delete.

import { href } from "./address.js";
import { data, path } from "./api.js";
import { openDialog, typedName, warning } from "./dialog.js";
import { count } from "./page.js";
import { sourcesOf } from "./queue.js";
import { redrive } from "./redrive.js";
import { button, field, select } from "./widgets.js";

/** @import { Group } from "./group.js" */
/** @import { KnownJobs } from "./queue.js" */

/** @param {string} queue @param {string} verb @param {string} [query] */
const post = (queue, verb, query = "") => data(path`/queues/${queue}/${verb}` + query, { method: "POST" });

/** A dialog counts the jobs when it opens. @param {string} queue @returns {Promise<Group>} */
const describe = (queue) => data(path`/groups/${queue}`);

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
  const described = describe(queue);
  const which = select("which", [
    ["", "Jobs that are held, or wait after a failed attempt"],
    ["?all=true", "Scheduled jobs too"],
    ["?running=true", "Running jobs too: their workers lose their locks"],
  ]);

  /** @param {Group} group */
  function aboutLetters({ awaiting_redrive }) {
    if (!awaiting_redrive) return "";
    return ` Retry skips dead letters. To run the ${count(awaiting_redrive, "failed job")} again, choose Redrive.`;
  }

  openDialog({
    title: `Retry the jobs of ${queue} now?`,
    content: described.then((group) => [
      warning(`The jobs become due now, and keep their attempts.${aboutLetters(group)}`),
      field("Which jobs", which),
    ]),
    action: "Retry now",
    async submit() {
      const { retried } = await post(queue, "retry", which.value);
      reload();
      return `Made ${count(retried, "job")} due now.${aboutLetters(await described)}`;
    },
  });
}

/** @param {Group} group */
function purgeEffect(group) {
  const { jobs } = group;
  const amount = jobs
    ? count(jobs.waiting + jobs.delayed + (jobs.blocked ?? 0), "job")
    : "an unknown number of jobs, because a leader does not respond";

  const sources = sourcesOf(group);
  const kept = sources
    ? `These jobs are the failed jobs of ${sources}, which can then no longer be redriven.`
    : "Running jobs finish, and failed jobs are kept.";
  return `This cancels all waiting, blocked and delayed jobs, so they never run: now ${amount}. ${kept}`;
}

/** @param {string} queue @param {() => void} reload */
function purge(queue, reload) {
  openDialog({
    title: `Purge queue ${queue}?`,
    content: describe(queue).then((group) => [warning(purgeEffect(group))]),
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

/** @param {Group} group @param {string[]} topics Those that are deleted. */
function deletionEffect(group, topics) {
  const { jobs } = group;
  const unfinished = jobs && count(jobs.waiting + jobs.delayed + jobs.running + (jobs.blocked ?? 0), "unfinished job");
  const failed = jobs?.failed == null ? "its failed jobs" : count(jobs.failed, "failed job");

  const sources = sourcesOf(group);
  return [
    `This deletes the queue with ${unfinished ?? "an unknown number of unfinished jobs"}, its settings, and `,
    topics.length > 1 ? `${failed}. The topics ${topics.join(" and ")} are deleted.` : "its topic.",
    topics.length < 2 && jobs?.failed !== 0 ? " A dead-letter topic of another name is kept." : "",
    sources && ` The queue's jobs are the failed jobs of ${sources}.`,
    " This cannot be undone.",
  ].join("");
}

/** @param {string} queue */
export function deleteQueue(queue) {
  const target = path`/queues/${queue}`;
  const typed = typedName("queue", queue);
  const planned = Promise.all([describe(queue), data(`${target}?dry_run=true`, { method: "DELETE" })]);

  openDialog({
    title: `Delete queue ${queue}?`,
    content: planned.then(([group, { topics }]) => [warning(deletionEffect(group, topics)), typed.element]),
    action: "Delete queue",
    destroys: true,
    async submit() {
      typed.check();
      await data(target, { method: "DELETE" });
      location.hash = href("queues");
      return `Queue ${queue} was deleted.`;
    },
  });
}

/** @param {string} queue @param {KnownJobs} jobs @param {() => void} reload */
export function queueButtons(queue, jobs, reload) {
  // Without a leader it is unknown whether the queue is paused, so both buttons are offered.
  const pauses = jobs ? [!jobs.paused] : [true, false];

  return [
    ...pauses.map((pauses) => button(pauses ? "Pause" : "Resume", () => setPaused(queue, pauses, reload))),
    button("Retry", () => retry(queue, reload), { title: "Make delayed and held jobs due now, or end locks" }),
    button("Redrive", () => redrive(queue, reload), { title: "Send the failed jobs again" }),
    button("Purge", () => purge(queue, reload), { className: "danger", title: "Cancel all unfinished jobs" }),
  ];
}
