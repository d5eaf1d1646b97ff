// Consumer groups and queues, and how their lag has changed since the page was opened.

import { Ages } from "./ages.js";
import { data, path, poll, request } from "./api.js";
import { duration } from "./format.js";
import { freshness } from "./freshness.js";
import { gapOf, lacksLag } from "./gaps.js";
import { count, find, make, show, write } from "./page.js";
import { queueTable, worstFirst } from "./queue.js";
import { isOverview } from "./router.js";
import { extendLag, remembered } from "./series.js";
import { link } from "./widgets.js";

/** A broker asks all others for the groups, so this takes more work than the status. */
const INTERVAL_MS = 3000;
/** The samples in a curve. */
const SAMPLES = 40;
/** The overview has this many consumer groups and as many queues. */
const MAX_SHOWN = 10;
const AGES_PER_ROUND = 3;
const SVG = "http://www.w3.org/2000/svg";

const queueList = queueTable();
find("queue-list").append(queueList.element);

/** The last lags of each group. */
let past = new Map();
/** The age of the lag of each group that is shown. */
let ages = new Map();
/** The first applies the ACLs of the user. A manager that shows no data without a login has only the second. */
let source = "/v1/data/groups";

export function followGroups() {
  const state = freshness();
  find("work").prepend(state.element);

  const signal = new AbortController().signal;
  const reload = poll(signal, INTERVAL_MS, state.report, async () => isOverview() && showGroups(await listGroups()));
  addEventListener("hashchange", () => isOverview() && reload());
}

async function listGroups() {
  try {
    return await request(source);
  } catch (error) {
    if (error.status !== 403 || source === "/v1/groups") throw error;
    source = "/v1/groups";
    return listGroups();
  }
}

async function showGroups(found) {
  const groups = found.groups.filter((group) => !group.redrive_position);
  const behind = remembered(groups);
  past = new Map(behind.map(({ group, lag }) => [group, extendLag(group, lag).slice(-SAMPLES)]));
  const isShare = ({ group_type }) => group_type === "share";
  const queues = worstFirst(groups.filter(isShare)).slice(0, MAX_SHOWN);
  const worst = new Set(behind.filter((group) => !isShare(group)).slice(0, MAX_SHOWN));
  const readers = groups.filter((group) => worst.has(group));
  const isAll = groups.length === queues.length + readers.length;
  write(find("all-groups"), isAll ? "" : `All ${count(groups.length, "group")}`);

  const gap = gapOf(found, queues.filter(lacksLag));
  find("queues").hidden = queues.length === 0 && !gap;
  queueList.update(queues, "", gap);

  const draw = () =>
    show(find("group-list"), readers, { key: (it) => it.group, create: makeGroup, update: updateGroup });
  find("groups").hidden = readers.length === 0 && isAll;
  draw();
  if (source !== "/v1/groups") await findAges(readers.filter(({ lag }) => lag));
  draw();
}

/** It takes some requests for each group, so it looks at a few in each round, those that have waited longest first. */
async function findAges(lagging) {
  ages = new Map(lagging.map(({ group }) => [group, ages.get(group) ?? { ages: new Ages(), at: 0, oldest: null }]));
  for (const [group, known] of [...ages].sort(([, one], [, other]) => one.at - other.at).slice(0, AGES_PER_ROUND)) {
    known.at = Date.now();
    try {
      const { partitions } = await data(path`/groups/${group}`);
      await known.ages.look(partitions);
      known.oldest = known.ages.oldest(partitions);
    } catch {
      known.oldest = null;
    }
  }
}

function makeGroup({ group }) {
  const curve = document.createElementNS(SVG, "svg");
  curve.setAttribute("viewBox", `0 0 ${SAMPLES - 1} 20`);
  curve.setAttribute("preserveAspectRatio", "none");
  curve.setAttribute("aria-hidden", "true");
  curve.append(document.createElementNS(SVG, "polyline"));
  return make("li", {}, make("b", { title: group }, link("groups", group)), make("small"), curve, make("span"));
}

function updateGroup(item, { group, members, lag }) {
  const [, note, curve, text] = item.children;
  write(note, members ? count(members, "member") : "no members");
  const oldest = ages.get(group)?.oldest;
  const age = oldest ? `, ${duration(oldest)}` : "";
  write(text, lag === null ? "lag unknown" : lag ? `${lag.toLocaleString("en")} behind${age}` : "caught up");
  const samples = (past.get(group) ?? []).flatMap(({ value }) => value ?? []);
  const most = Math.max(1, ...samples);
  const points = samples.map((value, place) => `${SAMPLES - samples.length + place},${19 - (18 * value) / most}`);
  curve.firstElementChild.setAttribute("points", points.join(" "));
}
