// The list of topics, and the dialog that creates one.

import { href } from "./address.js";
import { data, poll, request, whoAmI } from "./api.js";
import { demandUnit, meanings } from "./configs.js";
import { openDialog } from "./dialog.js";
import { contains, number, rate, size } from "./format.js";
import { freshness } from "./freshness.js";
import { listTopics } from "./rates.js";
import { replicasField } from "./replicas.js";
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
  /** Missing unless every broker has reported its disk. @type {Disk[] | undefined} */
  let disks;
  /** The partitions that lack a leader or a replica, by topic. @type {Map<string, {leader: number | null}[]>} */
  let troubled = new Map();
  let brokerCount = 0;

  const bytes = (/** @type {Listed} */ { name }) =>
    disks?.reduce((sum, disk) => sum + (Object.hasOwn(disk.topics, name) ? disk.topics[name] : 0), 0);
  /** @param {Listed} topic */
  function health({ name, replicas, records }) {
    const partitions = troubled.get(name) ?? [];
    const offline = partitions.filter(({ leader }) => leader === null).length;

    if (offline) return badge(`${number(offline)} without a leader`, "bad");
    if (records === null) return badge("a leader does not respond", "bad");
    if (partitions.length) return badge(`${number(partitions.length)} under-replicated`, "warn");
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
  const problem = freshness();

  function draw() {
    if (!topics) return;
    const empty = topics.length ? "No topics match your search." : "There are no topics that you may see.";
    table.update(
      topics.filter(({ name }) => contains(name, box.value)),
      empty,
    );
  }

  async function loadCluster() {
    if (!(await whoAmI(signal)).sees_cluster) return;

    const [{ brokers }, status] = await Promise.all([data("/brokers", { signal }), request("/v1/status", { signal })]);
    brokerCount = status.brokers.length;
    disks = brokers.length >= brokerCount ? brokers : undefined;
    troubled = new Map();
    for (const it of status.partitions) troubled.set(it.topic, [...(troubled.get(it.topic) ?? []), it]);
  }

  poll(signal, INTERVAL_MS, problem.report, async () => {
    topics = await listTopics(signal);
    draw();
    await loadCluster();
    draw();
  });
  const create = button("Create topic", createTopic, { className: "primary" });
  return [heading("Topics", box, create), problem.element, card(table.element)];
}

function createTopic() {
  const name = input("name", { required: true });
  const partitions = input("partitions", { type: "number", min: "1", placeholder: "default" });
  const replicas = replicasField();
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
      row(field("Partitions", partitions), replicas.element),
      replicas.warning,
      row(field("Retention", retention, "Such as 12h, 7d or 6mo; -1 for no limit"), field("Cleanup policy", cleanup)),
      field("Other configs", others, "One NAME=VALUE per line"),
    ],
    action: "Create",
    async submit() {
      const chosen = Object.entries({ "retention.ms": retention.value.trim(), "cleanup.policy": cleanup.value });
      const json = {
        name: name.value.trim(),
        partitions: partitions.valueAsNumber || undefined,
        replicas: replicas.value(),
        configs: Object.fromEntries([...chosen.filter(([, value]) => value), ...pairs(others.value)]),
      };
      for (const [config, value] of Object.entries(json.configs)) demandUnit(config, value);
      const { understood } = await data("/topics", { method: "POST", json });
      location.hash = href("topics", json.name);
      return `Topic ${json.name} was created.${meanings(understood)}`;
    },
  });
}
