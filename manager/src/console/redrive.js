// The dialogs that send the jobs of a share group's dead letters again: all of a topic, or a single one.

import { data, path } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { duration, number, total } from "./format.js";
import { jobSummary } from "./job.js";
import { count } from "./page.js";
import { deadLetterTopic, sourcesOf } from "./queue.js";
import { field, input, row, select } from "./widgets.js";

/** @import { Group } from "./group.js" */
/** @import { Job } from "./job-actions.js" */

const forceChoice = () =>
  select("force", [
    ["false", "Refuse"],
    ["true", "Send the jobs to them too"],
  ]);

/** The parameters that select a failed job. @param {Job} job @returns {Record<string, string>} */
export const letterOf = ({ id, letter, generation }) => ({
  ...(letter ? { partition: String(letter.partition), offset: String(letter.offset) } : { job: id }),
  generation,
});

/** Returns what it has done, in words. @param {string} topic @param {Record<string, string>} parameters */
async function send(topic, parameters) {
  const target = `${path`/topics/${topic}/redrive`}?${new URLSearchParams(parameters)}`;
  const { redriven, missing, uncertain, running, remaining, delay_ms } = await data(target, { method: "POST" });
  return [
    `Redrove ${count(redriven, "job")}.`,
    delay_ms ? ` The topic delays jobs by ${duration(delay_ms)}.` : "",
    missing ? ` ${count(missing, "dead letter")} could not be redriven: the job was deleted and no copy exists.` : "",
    uncertain ? ` Kept ${count(uncertain, "dead letter")} whose job cannot be verified: redrive each separately.` : "",
    running ? ` Kept ${count(running, "dead letter")} that workers of the dead-letter queue have received.` : "",
    remaining ? ` ${number(remaining)} to go: redrive again.` : "",
  ].join("");
}

/** A dead-letter queue without a dead-letter topic of its own sends its jobs back. @param {Group} group */
async function effect(group) {
  const names = deadLetterTopic(group) ? [] : (group.dead_letter_sources ?? []);
  const owners = names.length ? await Promise.all(names.map((name) => name && data(path`/groups/${name}`))) : [group];
  const awaiting = total(owners.map((owner) => owner?.awaiting_redrive ?? null));

  return [
    names.length ? `This sends the failed jobs of ${sourcesOf(group)} back to where they failed. ` : "",
    awaiting === null ? "" : `Failed jobs that await a redrive: ${number(awaiting)}. `,
    "A redrive sends up to 1,000 jobs, as new records, and continues where the last redrive stopped.",
  ].join("");
}

/** @param {string} name @param {() => void} reload */
export function redrive(name, reload) {
  const topic = Object.assign(select("topic", []), { required: true });
  const to = input("to", { placeholder: "where they failed" });
  const force = forceChoice();

  /** @param {Group} group */
  async function content(group) {
    const topics = new Set(group.partitions.map(({ topic }) => topic));
    topic.append(...[...topics].map((name) => new Option(name)));
    const places = row(field("Jobs of topic", topic), field("To topic", to));
    return [warning(await effect(group)), places, field("If other groups read that topic", force)];
  }

  openDialog({
    title: `Redrive the failed jobs of ${name}`,
    content: data(path`/groups/${name}`).then(content),
    action: "Redrive",
    async submit() {
      const target = to.value.trim();
      const done = await send(topic.value, { consumer: name, force: force.value, ...(target && { to: target }) });
      reload();
      return done;
    },
  });
}

/** @param {Job} job @param {() => void} reload */
export function redriveOne(job, reload) {
  const { group, topic } = job;
  const isUncertain = job.status === "uncertain";
  const effect = isUncertain
    ? `Check this record first. If topic ${topic} was created again, this record is not the job that failed.`
    : `This sends the job to topic ${topic} again, as a new record. A later redrive does not repeat it.`;
  const force = forceChoice();

  openDialog({
    title: `Redrive job ${job.id} of ${group}`,
    content: [
      jobSummary(job),
      warning(effect),
      field("If other groups read that topic", force),
    ],
    action: "Redrive",
    async submit() {
      const letter = { ...letterOf(job), include_uncertain: String(isUncertain) };
      const done = await send(topic, { consumer: group, force: force.value, ...letter });
      reload();
      return done;
    },
  });
}
