// The configs of a topic or a group, and the dialog that changes one.

import { data, path } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { contains, duration, number, printable, size, typedDuration } from "./format.js";
import { count, make } from "./page.js";
import { Table } from "./table.js";
import { badge, bar, button, field, finder, input } from "./widgets.js";

/** @import { View } from "./tabs.js" */
/** @typedef {"topic" | "group"} Kind */
/** @typedef {{name: string, value: string, is_default: boolean, documentation: string}} Config */

/** A change of these can delete records. They also come first among the defaults. */
const DESTRUCTIVE = ["cleanup.policy", "job.expiry.ms", "retention.bytes", "retention.ms"];
/** A change of these can delete the records that only the bucket stores. */
const TIERING = ["remote.log.delete.on.disable", "remote.storage.enable"];

/** A duration or a size with its unit. Empty for other configs. @param {Config} config */
export function readable({ name, value }) {
  const [amount, format] = [Number(value), name.endsWith(".ms") ? duration : name.endsWith(".bytes") && size];
  if (!format) return "";
  if (amount > Number.MAX_SAFE_INTEGER || (amount === -1 && name.startsWith("retention."))) return "no limit";
  return amount > 0 ? format(amount) : "";
}

/** A value with its unit below. A number is never wrapped. @param {Config} config */
export function valueCell(config) {
  const className = Number.isNaN(Number(config.value)) ? "stack" : "stack word";
  return make("div", { className }, make("span", {}, printable(config.value)), make("small", {}, readable(config)));
}

/** Refuses a duration or a size without a unit: 30 would be 30 ms. @param {string} name @param {string} typed */
export function demandUnit(name, typed) {
  const example = name.endsWith(".ms") ? ["s", "min", "d"] : name.endsWith(".bytes") && ["B", "MB", "GB"];
  if (example && Number(typed) > 0 && Number.isSafeInteger(Math.round(Number(typed)))) {
    throw new Error(`give ${name} a unit, such as ${example.map((unit) => typed + unit).join(", ")}`);
  }
}

/** What a broker has understood, as sentences with a space before each. @param {Record<string, string>} [understood] */
export const meanings = (understood = {}) =>
  Object.entries(understood)
    .map(([name, words]) => ` ${name} is ${words}.`)
    .join("");

/** A value as the field for it wants it. @param {Config} config */
function typed({ name, value }) {
  if (!(Number(value) > 0 && Number.isSafeInteger(Number(value)))) return value;
  return name.endsWith(".ms") ? typedDuration(Number(value)) : name.endsWith(".bytes") ? `${value}B` : value;
}

/** @param {{records: number, of: number, uncounted: number, compacts?: boolean} | null} deletes */
function loss(deletes) {
  if (!deletes) return "This does not shorten the retention.";
  const { records, of, uncounted } = deletes;
  if (!records && !uncounted) return "This does not delete any records now.";
  const unknown = uncounted ? `, and an unknown number in ${count(uncounted, "partition")}` : "";
  const why = deletes.compacts ? " Compaction keeps only each key's last record, and drops keyless records." : "";
  return `This deletes up to ${number(records)} of ${count(of, "record")}${unknown}.${why}`;
}

/** The documentation marks names with backticks. @param {string} text */
const explanation = (text) =>
  make("small", {}, ...text.split("`").map((piece, at) => (at % 2 ? make("code", {}, piece) : piece)));

/** @param {Config} config */
const rank = ({ name, is_default }) => (is_default ? (DESTRUCTIVE.includes(name) ? 1 : 2) : 0);

/** @param {Kind} kind @param {string} owner @param {() => void} reload @returns {View<{configs: Config[] | null}>} */
export function configsTab(kind, owner, reload) {
  /** @type {Config[] | null} */
  let configs = null;
  const name = (/** @type {Config} */ config) =>
    make("div", { className: "stack" }, make("b", {}, config.name), explanation(config.documentation));
  const edit = (/** @type {Config} */ config) =>
    button("Change", () => change(kind, owner, config, reload), { ariaLabel: `Change ${config.name}` });
  /** @type {Table<Config>} */
  const table = new Table("Configs", ({ name }) => name, [
    { title: "Config", cell: name, order: ({ name }) => name, className: "wide" },
    { title: "Value", cell: valueCell },
    {
      title: "Source",
      cell: ({ is_default }) => (is_default ? badge("default") : badge("set", "good")),
      className: "minor",
    },
    { title: "", cell: edit, className: "controls" },
  ]);
  const box = finder("Find configs", draw);

  function draw() {
    const found = (configs ?? []).filter(({ name }) => contains(name, box.value));
    const none = configs?.length ? "No configs match your search." : `This ${kind} has no configs.`;
    const empty = configs ? none : `To see the configs, you need an ACL that allows describe-configs on this ${kind}.`;
    table.update(
      found.sort((one, other) => rank(one) - rank(other)),
      empty,
    );
  }

  return {
    content: [bar("", box), table.element],
    update(latest) {
      configs = latest.configs;
      draw();
    },
  };
}

/** @param {Kind} kind @param {string} owner @param {Config} config @param {() => void} reload */
function change(kind, owner, config, reload) {
  const { name, documentation } = config;
  const wanted = input("value", { value: typed(config), placeholder: "default" });
  const example = name.endsWith(".ms")
    ? "For example, 500ms, 12h, 7d or 6mo. "
    : name.endsWith(".bytes")
      ? "For example, 1MiB or 2G. "
      : "";
  const destroys = DESTRUCTIVE.includes(name) || TIERING.includes(name);

  /** @param {{dry_run?: boolean}} options */
  function send(options) {
    const value = wanted.value.trim();
    demandUnit(name, value);

    const json = { configs: { [name]: value || null }, ...options };
    return data(path`/${kind}s/${owner}`, { method: "PATCH", json });
  }

  async function preview() {
    const { understood, deletes } = await send({ dry_run: true });
    return [make("p", { className: "outcome" }, `${meanings(understood)} ${loss(deletes)}`.trim())];
  }

  openDialog({
    title: `Change ${name} of ${owner}`,
    content: [
      explanation(documentation),
      field("Value", wanted, `${example}Leave it empty for the default.`),
      ...(destroys ? [warning("Records that the new value does not retain are deleted. This cannot be undone.")] : []),
    ],
    action: "Change",
    destroys,
    preview: destroys ? preview : undefined,
    async submit() {
      const { understood } = await send({});
      reload();
      return `${name} was changed.${meanings(understood)}`;
    },
  });
  wanted.select();
}
