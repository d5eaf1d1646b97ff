// The list of topics, and the dialog that creates one.

import { href } from "./address.js";
import { data, poll, request } from "./api.js";
import { demandUnit, meanings } from "./configs.js";
import { openDialog } from "./dialog.js";
import { contains, number, rate, size } from "./format.js";
import { listTopics } from "./rates.js";
import { numeric, Table } from "./table.js";
import {
  badge,
  button,
  card,
  field,
  finder,
  heading,
  input,
  link,
  notice,
  pairs,
  row,
  select,
  textarea,
} from "./widgets.js";

/** @import { Disk } from "./brokers.js" */
/** @import { Listed } from "./rates.js" */

const INTERVAL_MS = 5000;

const cleanup = (/** @type {Listed} */ { cleanup_policy }) => cleanup_policy?.replace(",", ", ") ?? "\u2013";

/** @param {AbortSignal} signal */
export function topicsPage(signal) {
  /** @type {Listed[] | undefined} */
  let topics;
  /** @type {Disk[]} */
  let disks = [];
  /** The partitions that lack a leader or a replica, by topic. @type {Map<string, number>} */
  let incomplete = new Map();
  let brokerCount = 0;

  const bytes = (/** @type {Listed} */ { name }) =>
    disks.length
      ? disks.reduce((sum, disk) => sum + (Object.hasOwn(disk.topics, name) ? disk.topics[name] : 0), 0)
      : null;
  /** @param {Listed} topic */
  function health({ name, replicas }) {
    if (incomplete.has(name)) return badge(`${number(incomplete.get(name))} under-replicated`, "warn");
    return replicas === 1 && brokerCount > 1 ? badge("one replica", "warn") : "";
  }
  /** @type {Table<Listed>} */
  const table = new Table("Topics", ({ name }) => name, [
    { title: "Topic", cell: ({ name }) => link("topics", name), order: ({ name }) => name },
    { title: "", cell: health },
    numeric("Records", ({ records }) => records),
    numeric("Rate", (topic) => topic.rate, rate),
    { title: "Cleanup", cell: cleanup, order: cleanup, className: "minor" },
    numeric("Partitions", ({ partitions }) => partitions, number, "minor"),
    numeric("Replicas", ({ replicas }) => replicas, number, "minor"),
    numeric("On all disks", bytes, size, "minor"),
  ]);
  const box = finder("Find topics", draw);
  const problem = notice();

  function draw() {
    if (!topics) return;
    const empty = topics.length ? "No topics match your search." : "There are no topics that you may see.";
    table.update(
      topics.filter(({ name }) => contains(name, box.value)),
      empty,
    );
  }

  poll(signal, INTERVAL_MS, problem.report, async () => {
    topics = await listTopics(signal);
    draw();
    const [{ brokers }, status] = await Promise.all([data("/brokers", { signal }), request("/v1/status", { signal })]);
    [disks, incomplete, brokerCount] = [brokers, new Map(), status.brokers.length];
    for (const { topic } of status.partitions) incomplete.set(topic, (incomplete.get(topic) ?? 0) + 1);
    draw();
  });
  const create = button("Create topic", createTopic, { className: "primary" });
  return [heading("Topics", box, create), problem.element, card(table.element)];
}

function createTopic() {
  const name = input("name", { required: true });
  const partitions = input("partitions", { type: "number", min: "1", placeholder: "default" });
  const replicas = input("replicas", { type: "number", min: "1", placeholder: "default" });
  const retention = input("retention", { placeholder: "default" });
  const cleanup = select("cleanup", [
    ["", "default"],
    ["delete", "delete"],
    ["compact", "compact"],
    ["compact,delete", "compact and delete"],
  ]);
  const others = textarea("configs", { rows: 2, placeholder: "max.message.bytes=2MiB" });
  openDialog({
    title: "Create a topic",
    content: [
      field("Name", name),
      row(field("Partitions", partitions), field("Replicas", replicas)),
      row(field("Retention", retention, "Such as 12h, 7d or 6mo; -1 for no limit"), field("Cleanup policy", cleanup)),
      field("Other configs", others, "One NAME=VALUE per line"),
    ],
    action: "Create",
    async submit() {
      const chosen = Object.entries({ "retention.ms": retention.value.trim(), "cleanup.policy": cleanup.value });
      const json = {
        name: name.value.trim(),
        partitions: partitions.valueAsNumber || undefined,
        replicas: replicas.valueAsNumber || undefined,
        configs: Object.fromEntries([...chosen.filter(([, value]) => value), ...pairs(others.value)]),
      };
      for (const [config, value] of Object.entries(json.configs)) demandUnit(config, value);
      const { understood } = await data("/topics", { method: "POST", json });
      location.hash = href("topics", json.name);
      return `Topic ${json.name} was created.${meanings(understood)}`;
    },
  });
}
