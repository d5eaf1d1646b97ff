// The buttons and dialogs that change one job.

import { data, path } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { jobSummary, STATES } from "./job.js";
import { make } from "./page.js";
import { letterOf, redriveOne } from "./redrive.js";
import { button } from "./widgets.js";

/**
 * `letter` and `status` are known if a failed job comes from a list, and `awaits_redrive` if it was looked up.
 * @typedef {import("./job.js").Summary & {
 *   state: string, letter?: {partition: number, offset: number}, status?: "ready" | "uncertain" | "missing",
 *   awaits_redrive?: boolean, generation: string
 * }} Job
 */

/** @typedef {{cause: "blocked" | "held_back" | "transaction", blocked_by?: string | null}} NotReady */

/** A list of keys does not know the values of their jobs. @param {Job} job */
export function summary(job) {
  if (job.status === "missing") return jobSummary(job, "The job was deleted");
  return jobSummary(job, job.value === undefined ? "The value is not shown" : undefined);
}

/**
 * The parameters that select an unfinished job. A job that starts while its dialog is open must keep its lock.
 * @param {Job} job @returns {Record<string, string>}
 */
const scope = ({ id, generation, state }) => ({ job: id, generation, ...(state === "running" && { running: "true" }) });

/** @param {Job} job */
const lockWarning = (job) =>
  job.state === "running" ? [warning("The job's worker loses its lock, but may continue to work.")] : [];

/** @param {Job} job @param {() => void} reload */
function cancel(job, reload) {
  const { group, topic, id } = job;
  const isHeld = job.state === "held";
  const verb = isHeld ? "Discard" : "Cancel";
  const effect = isHeld
    ? "The job will never run again, and gets no dead letter. The next job of its key can then run."
    : `The job will not be delivered to ${group} again or dead-lettered. Other groups can still read it.`;

  openDialog({
    title: `${verb} job ${id} of ${topic}?`,
    content: [summary(job), warning(effect), ...lockWarning(job)],
    action: `${verb} the job`,
    dismiss: "Keep the job",
    destroys: true,
    async submit() {
      // Someone may retry a held job while the dialog is open.
      const query = new URLSearchParams({ consumer: group, held: String(isHeld), ...scope(job) });
      await data(`${path`/topics/${topic}/cancel`}?${query}`, { method: "POST" });
      reload();
      return `Job ${id} was ${isHeld ? "discarded" : "cancelled"}.`;
    },
  });
}

/** @param {Job} job @param {() => void} reload */
function discardLetter(job, reload) {
  const { group, topic, id } = job;

  openDialog({
    title: `Discard job ${id} of ${group}?`,
    content: [summary(job), warning("The job will no longer count as failed, and no redrive will send the job again.")],
    action: "Discard the job",
    dismiss: "Keep the job",
    destroys: true,
    async submit() {
      const query = new URLSearchParams({ consumer: group, ...letterOf(job) });
      await data(`${path`/topics/${topic}/discard`}?${query}`, { method: "POST" });
      reload();
      return "Discarded 1 failed job.";
    },
  });
}

/** @param {Job} job @param {() => void} reload */
function letterButtons(job, reload) {
  const again = job.status === "missing" ? "" : button("Redrive", () => redriveOne(job, reload));
  const remove = button("Discard", () => discardLetter(job, reload), { className: "danger" });
  return make("span", { className: "badges" }, again, remove);
}

/** What a due job still waits for. @param {NotReady} _ */
const stillWaits = ({ cause, blocked_by }) =>
  ({
    blocked: `stays blocked by ${blocked_by ? `job ${blocked_by}` : "an earlier job with the same key"}`,
    held_back: "stays held back by a limit",
    transaction: "waits until an open transaction ends",
  })[cause];

/** @param {Job} job @param {() => void} reload */
function retry(job, reload) {
  const { group, id } = job;
  const isHeld = job.state === "held";
  const isRunning = job.state === "running";
  const effect = "The job keeps its place before the other jobs of its key. If it fails again, it is held again.";

  openDialog({
    title: isRunning ? `End the lock of job ${id} of ${group}?` : `Run job ${id} of ${group} now?`,
    content: [summary(job), ...(isHeld ? [warning(effect)] : lockWarning(job))],
    action: isHeld ? "Retry the job" : isRunning ? "End the lock" : "Run now",
    async submit() {
      const target = `${path`/queues/${group}/retry`}?${new URLSearchParams(scope(job))}`;
      /** @type {{not_ready?: NotReady[]}} */
      const { not_ready: [waits] = [] } = await data(target, { method: "POST" });
      reload();
      return waits ? `Job ${id} is due, but ${stillWaits(waits)}.` : `Job ${id} is due now.`;
    },
  });
}

/** Only a queue, whose group has the name of its topic, can retry a job. @param {Job} job @param {() => void} reload */
export function jobButtons(job, reload) {
  if (job.letter || job.awaits_redrive) return letterButtons(job, reload);
  if (job.state === "failing" || !(job.state in STATES)) return "";

  const isHeld = job.state === "held";
  const mayRetry = job.topic === job.group && ["scheduled", "retrying", "running", "held"].includes(job.state);
  const label = isHeld ? "Retry" : job.state === "running" ? "End lock" : "Run now";
  const now = mayRetry ? button(label, () => retry(job, reload)) : "";
  const remove = button(isHeld ? "Discard" : "Cancel job", () => cancel(job, reload), { className: "danger" });
  return make("span", { className: "badges" }, now, remove);
}
