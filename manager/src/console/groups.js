// Consumer groups and queues, and how their lag has changed since the page was opened.

import { href } from "./address.js";
import { Ages } from "./ages.js";
import { data, path } from "./api.js";
import { duration } from "./format.js";
import { ask, count, find, make, show, write } from "./page.js";
import { extendLag, remembered } from "./series.js";
import { link } from "./widgets.js";

/** The samples in a curve. */
const SAMPLES = 40;
/** The overview has this many consumer groups and as many queues: those with the greatest lag. */
const MAX_SHOWN = 10;
const AGES_PER_ROUND = 3;
const SVG = "http://www.w3.org/2000/svg";

/** The last lags of each group. */
let past = new Map();
/** The age of the lag of each group that is shown. */
let ages = new Map();
/** The first applies the ACLs of the user. A manager that shows no data without a login has only the second. */
let source = "/v1/data/groups";

/** Returns whether this manager can tell. */
export async function showGroups() {
  let groups;
  try {
    ({ groups } = await ask(source, { within: 10_000 }));
  } catch (error) {
    if (error.status === 403 && source !== "/v1/groups") {
      source = "/v1/groups";
      return showGroups();
    }
    find("groups").hidden = find("queues").hidden = true;
    return error.status !== 404;
  }
  groups = groups.filter((group) => !group.redrive_position);
  const behind = remembered(groups);
  past = new Map(behind.map(({ group, lag }) => [group, extendLag(group, lag).slice(-SAMPLES)]));
  const isShare = ({ group_type }) => group_type === "share";
  const worstFirst = (one, other) => other.awaiting_redrive - one.awaiting_redrive || other.lag - one.lag;
  const queues = groups.filter(isShare).sort(worstFirst);
  const readers = behind.filter((group) => !isShare(group));
  const worst = new Set([...queues.slice(0, MAX_SHOWN), ...readers.slice(0, MAX_SHOWN)]);
  write(find("all-groups"), groups.length > worst.size ? `All ${count(groups.length, "group")}` : "");
  const shown = groups.filter((group) => worst.has(group));
  const draw = (section, list, all) => {
    find(section).hidden = all.length === 0;
    show(find(list), all, { key: ({ group }) => group, create: makeGroup, update: updateGroup });
  };
  const drawAll = () => {
    draw("queues", "queue-list", shown.filter(isShare));
    draw(
      "groups",
      "group-list",
      shown.filter((group) => !isShare(group)),
    );
  };
  drawAll();
  if (source !== "/v1/groups") await findAges(shown.filter(({ lag }) => lag));
  drawAll();
  return true;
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

/** What has become of the failed jobs of a queue. Empty if none has failed. */
function failures({ group, records, awaiting_redrive }) {
  const some = (number, words) => `${number.toLocaleString("en")} ${words}`;
  const link = (text) => make("a", { href: href("groups", group, "failed"), className: "name failed" }, text);
  if (awaiting_redrive) return link(some(awaiting_redrive, "failed"));
  if (!records?.archived) return "";
  const dropped = records.archived - records.dead_lettered;
  if (dropped > 0) return make("span", { className: "failed" }, some(dropped, "dropped"));
  if (awaiting_redrive === 0) return some(records.archived, "failed earlier");
  return link(some(records.archived, "failed in total"));
}

function updateGroup(item, listed) {
  const { group, group_type, members, lag, records } = listed;
  const [, note, curve, text] = item.children;
  const isShare = group_type === "share";
  // Workers over HTTP are no members, so a queue says how many jobs they hold.
  if (records) write(note, `${records.locked.toLocaleString("en")} locked`);
  else write(note, members ? count(members, "member") : "no members");
  const oldest = ages.get(group)?.oldest;
  const age = oldest ? `, ${duration(oldest)}` : "";
  const failed = failures(listed);
  const [some, none] = isShare ? ["unsettled", failed ? "0 unsettled" : "all settled"] : ["behind", "caught up"];
  const progress = lag === null ? "lag unknown" : lag ? `${lag.toLocaleString("en")} ${some}${age}` : none;
  const words = make("span", {}, progress, failed && ", ", failed);
  if (words.textContent !== text.textContent) text.replaceChildren(...words.childNodes);
  const samples = (past.get(group) ?? []).map(({ value }) => value ?? 0);
  const most = Math.max(1, ...samples);
  const points = samples.map((value, place) => `${SAMPLES - samples.length + place},${19 - (18 * value) / most}`);
  curve.firstElementChild.setAttribute("points", points.join(" "));
}
