// Groups, and how their lag has changed since the page was opened.

import { ask, count, find, make, show, write } from "./page.js";
import { extendLag, remembered } from "./series.js";
import { link } from "./widgets.js";

/** The samples in a curve. */
const SAMPLES = 40;
/** The overview has the groups with the greatest lag. */
const MAX_SHOWN = 10;
const SVG = "http://www.w3.org/2000/svg";

/** The last lags of each group. */
let past = new Map();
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
    find("groups").hidden = true;
    return error.status !== 404;
  }
  const behind = remembered(groups);
  past = new Map(behind.map(({ group, lag }) => [group, extendLag(group, lag).slice(-SAMPLES)]));
  find("groups").hidden = groups.length === 0;
  const worst = new Set(behind.slice(0, MAX_SHOWN));
  write(find("all-groups"), groups.length > MAX_SHOWN ? `All ${count(groups.length, "group")}` : "");
  const shown = groups.filter((group) => worst.has(group));
  show(find("group-list"), shown, { key: ({ group }) => group, create: makeGroup, update: updateGroup });
  return true;
}

function makeGroup({ group }) {
  const curve = document.createElementNS(SVG, "svg");
  curve.setAttribute("viewBox", `0 0 ${SAMPLES - 1} 20`);
  curve.setAttribute("preserveAspectRatio", "none");
  curve.setAttribute("aria-hidden", "true");
  curve.append(document.createElementNS(SVG, "polyline"));
  return make("li", {}, make("b", { title: group }, link("groups", group)), make("small"), curve, make("span"));
}

function updateGroup(item, { group, group_type, members, lag }) {
  const [, note, curve, text] = item.children;
  const isShare = group_type === "share";
  write(note, (isShare ? "share group, " : "") + (members ? count(members, "member") : "no members"));
  const [some, none] = isShare ? ["unsettled", "has settled all"] : ["behind", "has read all"];
  write(text, lag === null ? "lag unknown" : lag ? `${lag.toLocaleString("en")} ${some}` : none);
  const samples = past.get(group).map(({ value }) => value ?? 0);
  const most = Math.max(1, ...samples);
  const points = samples.map((value, place) => `${SAMPLES - samples.length + place},${19 - (18 * value) / most}`);
  curve.firstElementChild.setAttribute("points", points.join(" "));
}
