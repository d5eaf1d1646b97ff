// The page of a consumer group: its lag over time, its partitions and its members.

import { href } from "./address.js";
import { data, offsetsInterval, path, poll } from "./api.js";
import { Chart } from "./chart.js";
import { openDialog, warning } from "./dialog.js";
import { contains, number, printable, runs, total } from "./format.js";
import { make } from "./page.js";
import { resetOffsets } from "./reset.js";
import { extendLag } from "./series.js";
import { numeric, Table } from "./table.js";
import { tabs } from "./tabs.js";
import { bar, button, figures, finder, heading, link, meter, subject, summary } from "./widgets.js";

/** @import { View } from "./tabs.js" */
/** @typedef {{member: string, instance: string | null, client: string, host: string}} Member */

/**
 * @typedef {object} Position
 * @property {string} topic
 * @property {number} partition
 * @property {string | null} member
 * @property {number | null} committed
 * @property {number | null} end
 * @property {number | null} lag
 */

/** @typedef {{group: string, state: string, assignor: string, members: Member[], partitions: Position[]}} Group */

/** A member's line names this many of its topics. */
const MAX_TOPICS = 5;

/** @param {Position[]} positions */
const lagOf = (positions) => total(positions.filter(({ committed }) => committed !== null).map(({ lag }) => lag));

/**
 * @template Key
 * @param {Position[]} positions @param {(position: Position) => Key} key
 */
function grouped(positions, key) {
  /** @type {Map<Key, Position[]>} */
  const groups = new Map(positions.map((position) => [key(position), []]));
  for (const position of positions) groups.get(key(position))?.push(position);
  return groups;
}

/** @param {AbortSignal} signal @param {string} name */
export function groupPage(signal, name) {
  /** @type {Group} */
  let group;
  const facts = figures();
  const chart = new Chart("Lag", number, signal);
  const views = tabs(signal, [
    { name: "partitions", title: "Partitions", open: positionsTab },
    { name: "members", title: "Members", open: membersTab },
  ]);
  const actions = [
    button("Reset offsets", () => resetOffsets(group, reload)),
    button("Delete group", () => deleteGroup(name), { className: "danger" }),
  ];
  const page = subject(actions, summary(facts.element, chart.element), views.element);
  const reload = poll(
    signal,
    () => offsetsInterval(group?.partitions),
    page.report,
    async () => {
      group = await data(path`/groups/${name}`, { signal });
      const { state, assignor, members, partitions } = group;
      page.reveal();
      facts.update({
        Lag: number(lagOf(partitions)),
        Members: number(members.length),
        State: state.replace(/.*Rebalance/, "Rebalancing"),
        Topics: number(new Set(partitions.map(({ topic }) => topic)).size),
        Partitions: number(partitions.length),
        Assignor: printable(assignor) || "\u2013",
      });
      chart.update(extendLag(name, lagOf(partitions)));
      views.update(group);
    },
  );
  return [heading(name, ...actions), ...page.content];
}

/** @returns {View<Group>} */
function positionsTab() {
  /** @type {Position[]} */
  let positions = [];
  /** @type {Map<string | null, string>} */
  let clients = new Map();
  let most = 0;
  const client = (/** @type {Position} */ { member }) => printable(clients.get(member) ?? "\u2013");
  /** @type {Table<Position>} */
  const table = new Table("Partitions", ({ topic, partition }) => `${topic}/${partition}`, [
    { title: "Topic", cell: ({ topic }) => link("topics", topic), order: ({ topic }) => topic },
    numeric("Partition", ({ partition }) => partition, String),
    { title: "Client", cell: client, order: client, className: "minor" },
    numeric("Committed", ({ committed }) => committed, number, "minor"),
    numeric("End", ({ end }) => end, number, "minor"),
    numeric("Lag", ({ lag }) => lag),
    {
      title: "",
      cell: ({ lag }) => meter((lag ?? 0) / Math.max(1, most), "Share of the greatest lag"),
      className: "gauge",
    },
  ]);
  const box = finder("Find topics", draw);

  function draw() {
    const empty = positions.length ? "No topic has this in its name." : "The group has no offsets and no assignments.";
    table.update(
      positions.filter(({ topic }) => contains(topic, box.value)),
      empty,
    );
  }

  return {
    content: [bar("", box), table.element],
    update({ members, partitions }) {
      positions = partitions;
      clients = new Map(members.map(({ member, client }) => [member, client || member]));
      most = partitions.reduce((most, { lag }) => Math.max(most, lag ?? 0), 0);
      draw();
    },
  };
}

/** @returns {View<Group>} */
function membersTab() {
  /** @type {Map<string | null, Position[]>} */
  let owned = new Map();
  /** @param {Member} member */
  function who({ member, instance, client }) {
    const ids = [member, ...(instance ? [`instance ${instance}`] : [])].map((id) => make("small", {}, printable(id)));
    return make("div", { className: "stack" }, make("b", {}, printable(client)), ...ids);
  }
  /** @param {Member} member */
  function assignment({ member }) {
    const topics = [...grouped(owned.get(member) ?? [], ({ topic }) => topic)];
    const lines = topics
      .slice(0, MAX_TOPICS)
      .map(([topic, all]) =>
        make("span", {}, link("topics", topic), ` ${runs(all.map(({ partition }) => partition))}`),
      );
    const more = topics.length > MAX_TOPICS ? `and ${number(topics.length - MAX_TOPICS)} more` : "";
    return make("div", { className: "stack" }, ...lines, make("small", {}, topics.length ? more : "no partitions"));
  }
  /** @type {Table<Member>} */
  const table = new Table("Members", ({ member }) => member, [
    { title: "Client", cell: who, order: ({ client }) => client },
    {
      title: "Host",
      cell: ({ host }) => printable(host.replace(/^\//, "")),
      order: ({ host }) => host,
      className: "minor",
    },
    { title: "Assignment", cell: assignment },
    numeric("Lag", ({ member }) => lagOf(owned.get(member) ?? [])),
  ]);
  return {
    content: [table.element],
    update({ members, partitions }) {
      owned = grouped(partitions, ({ member }) => member);
      table.update(members, "No consumer of this group is running.");
    },
  };
}

/** @param {string} name */
function deleteGroup(name) {
  openDialog({
    title: `Delete group ${name}?`,
    content: [warning("This deletes its offsets. Its consumers then start where their auto.offset.reset says.")],
    action: "Delete group",
    destroys: true,
    async submit() {
      await data(path`/groups/${name}`, { method: "DELETE" });
      location.hash = href("groups");
      return `Group ${name} was deleted.`;
    },
  });
}
