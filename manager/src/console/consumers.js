// Lists of groups: all of them, and those of one topic.

import { data, poll } from "./api.js";
import { contains } from "./format.js";
import { freshness } from "./freshness.js";
import { gapOf, lacksLag } from "./gaps.js";
import { make } from "./page.js";
import { queueBadges } from "./queue.js";
import { extendLag, remembered } from "./series.js";
import { numeric, Table } from "./table.js";
import { badge, card, finder, heading, link, links } from "./widgets.js";

/**
 * @typedef {object} Listed
 * @property {string} group
 * @property {string} group_type
 * @property {string} state
 * @property {number} members
 * @property {number | null} lag
 * @property {Record<string, number | null>} topics The lag in each.
 * @property {number | null} [awaiting_redrive] The failed jobs of a share group.
 * @property {import("./queue.js").KnownJobs} [jobs]
 * @property {boolean} [redrive_position] Whether it only records which dead letters were redriven.
 */

const INTERVAL_MS = 3000;

/** @param {{group_type?: string, redrive_position?: boolean}} group */
export const typeOf = ({ group_type, redrive_position }) =>
  redrive_position ? "redrive position" : (group_type ?? "classic");

/** What a queue does, or a consumer group's state as Kafka names it. @param {Listed} group */
function stateBadges(group) {
  const warnings = queueBadges(group);
  if (warnings.length) return make("span", { className: "badges" }, ...warnings);

  const { state, jobs } = group;
  // "Empty" would suggest a queue without jobs.
  if (jobs) return jobs.running ? badge("running", "good") : badge("idle");
  if (group.group_type === "share" && group.lag === null) return badge("unknown", "warn");
  return badge(state, state === "Stable" ? "good" : state === "Empty" ? "" : "warn");
}

/**
 * @param {AbortSignal} signal
 * @param {(group: Listed) => boolean} isShown
 * @param {(all: Listed[]) => string} empty
 * @param {import("./table.js").Column<Listed>[]} columns After the name, the type and the state.
 * @param {() => string} [typed] A part of a name, which finds the groups that an incomplete list lacks.
 */
function groupList(signal, isShown, empty, columns, typed = () => "") {
  /** @type {Listed[] | undefined} */
  let groups;
  /** @type {Table<Listed>} */
  const table = new Table("Groups", ({ group }) => group, [
    { title: "Group", cell: ({ group }) => link("groups", group), order: ({ group }) => group, className: "long" },
    { title: "Type", cell: typeOf, order: typeOf, className: "minor word" },
    { title: "State", cell: stateBadges, order: (group) => stateBadges(group).textContent },
    ...columns,
  ]);
  const problem = freshness();
  let gap = "";
  const draw = () => groups && table.update(groups.filter(isShown), empty(groups), gap);
  poll(signal, INTERVAL_MS, problem.report, async () => {
    const found = await data("/groups", { signal });
    /** @type {Listed[]} */
    let all = found.groups;
    if (!found.complete && typed()) {
      const named = await data(`/groups?contains=${encodeURIComponent(typed())}`, { signal });
      all = [...new Map([...all, ...named.groups].map((it) => [it.group, it])).values()];
    }
    groups = all;
    remembered(groups).forEach(({ group, lag }) => extendLag(group, lag));
    gap = gapOf(found, all.filter(isShown).filter(lacksLag));
    draw();
  });
  return { problem: problem.element, content: [table.element], draw };
}

const members = numeric("Members", (/** @type {Listed} */ { members }) => members, undefined, "minor");

/** @param {AbortSignal} signal */
export function groupsPage(signal) {
  const box = finder("Find groups", () => list.draw());
  const list = groupList(
    signal,
    ({ group, topics }) => [group, ...Object.keys(topics)].some((name) => contains(name, box.value)),
    (all) => (all.length ? "No groups match your search." : "There are no groups that you may see."),
    [
      { title: "Topics", cell: ({ topics }) => links("topics", Object.keys(topics)), className: "minor long" },
      members,
      numeric("Lag", ({ lag, redrive_position }) => (redrive_position ? null : lag)),
      numeric("Failed", ({ jobs, awaiting_redrive }) => jobs?.failed ?? awaiting_redrive),
    ],
    () => box.value.trim(),
  );
  return [heading("Groups", box), list.problem, card(...list.content)];
}

/** @param {AbortSignal} signal @param {string} topic */
export function consumersTab(signal, topic) {
  const list = groupList(
    signal,
    ({ topics }) => Object.hasOwn(topics, topic),
    () => "No group that you may see reads this topic.",
    [members, numeric("Lag in this topic", ({ topics }) => topics[topic])],
  );
  return { content: [list.problem, ...list.content] };
}
