// The dialog that resets the offsets of a group. It shows the new offsets before it commits them.

import { data, path } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { moment, number } from "./format.js";
import { count } from "./page.js";
import { numeric, Table } from "./table.js";
import { field, input, row, select } from "./widgets.js";

/** @typedef {{topic: string, partition: number, before: number | null, after: number, skips: number | null}} Change */

/** What the changes mean for the consumers. @param {Change[]} changes */
function effect(changes) {
  const distances = changes.flatMap(({ skips }) => skips ?? []);
  if (distances.length < changes.length) return "A leader does not respond, so the affected records cannot be counted.";

  const moved = (/** @type {number} */ sign) => distances.reduce((sum, it) => sum + Math.max(0, sign * it), 0);
  const effects = [
    moved(1) && `skip ${count(moved(1), "record")}`,
    moved(-1) && `read ${count(moved(-1), "record")} again`,
  ];
  return `The group will ${effects.filter(Boolean).join(" and ") || "neither skip nor reread any records"}.`;
}

/** @param {import("./group.js").Group} group @param {() => void} reload */
export function resetOffsets({ group, group_type, members, partitions }, reload) {
  const topics = [...new Set(partitions.map(({ topic }) => topic))];
  const topic = select("topic", [
    ["", "All topics"],
    ...topics.map((name) => /** @type {[string, string]} */ ([name, name])),
  ]);
  const partition = input("partition", { type: "number", min: "0", placeholder: "all" });
  const to = select("to", [
    ["earliest", "The earliest offset"],
    ["latest", "The latest offset"],
    ["time", "A time"],
    ["offset", "An offset"],
    ["shift", "Shift by"],
  ]);
  const time = input("time", { type: "datetime-local", step: "1", value: moment(Date.now() - 3_600_000).slice(0, 19) });
  const offset = input("offset", { type: "number", min: "0" });
  const shift = input("shift", { type: "number", placeholder: "-100 goes back" });
  const places = [time, offset, shift];
  const fields = [field("Time", time), field("Offset", offset), field("Records", shift)];
  /** @type {Table<Change>} */
  const table = new Table("New offsets", ({ topic, partition }) => `${topic}/${partition}`, [
    { title: "Partition", cell: ({ topic, partition }) => `${topic}/${partition}` },
    numeric("Now", ({ before }) => before),
    numeric("After the reset", ({ after }) => after),
  ]);

  function wanted() {
    const place = { time: time.value && new Date(time.value).toISOString(), offset: offset.value }[to.value];
    return {
      ...(to.value === "shift" ? { shift_by: shift.valueAsNumber } : { to: place ?? to.value }),
      topic: topic.value || undefined,
      partition: topic.value && partition.value ? partition.valueAsNumber : undefined,
    };
  }

  /** @param {boolean} dry_run */
  const send = (dry_run) => data(path`/groups/${group}/offsets`, { method: "POST", json: { ...wanted(), dry_run } });

  function adapt() {
    partition.disabled = !topic.value;
    places.forEach((place, at) => {
      place.required = true;
      fields[at].hidden = place.disabled = place.name !== to.value;
    });
  }

  topic.onchange = to.onchange = adapt;
  adapt();

  const busy = `The group has ${count(members.length, "member")}. Stop its consumers before you reset its offsets.`;
  openDialog({
    title: `Reset the offsets of ${group}`,
    content: [
      ...(members.length ? [warning(busy)] : []),
      row(field("Topic", topic), field("Partition", partition)),
      row(field("Move to", to), ...fields),
    ],
    action: "Reset offsets",
    destroys: true,
    async preview() {
      const { partitions, repeated_jobs } = await send(true);
      table.update(partitions, "");

      const jobs = repeated_jobs == null ? "later finished jobs" : `up to ${count(repeated_jobs, "finished job")}`;
      const forgets = ` Its locks are released${repeated_jobs === 0 ? "" : `, and ${jobs} will run again`}.`;
      return [table.element, warning(effect(partitions) + (group_type === "share" ? forgets : ""))];
    },
    async submit() {
      const { partitions } = await send(false);
      reload();
      return `The offsets of ${number(partitions.length)} of the group's partitions were reset.`;
    },
  });
}
