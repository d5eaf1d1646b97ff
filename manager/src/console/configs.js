// The configs of a topic or a group, and the dialog that changes one.

import { data, path } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { contains, duration, printable, size } from "./format.js";
import { make } from "./page.js";
import { Table } from "./table.js";
import { badge, bar, button, field, finder, input } from "./widgets.js";

/** @import { View } from "./tabs.js" */
/** @typedef {"topic" | "group"} Kind */
/** @typedef {{name: string, value: string, is_default: boolean, documentation: string}} Config */

/** A change of these can delete records. They also come first among the defaults. */
const DESTRUCTIVE = ["cleanup.policy", "retention.bytes", "retention.ms"];

/** A duration or a size with its unit. Empty for other configs. @param {Config} config */
export function readable({ name, value }) {
  const [amount, format] = [Number(value), name.endsWith(".ms") ? duration : name.endsWith(".bytes") && size];
  if (!format) return "";
  if (amount > Number.MAX_SAFE_INTEGER || (amount === -1 && name.startsWith("retention."))) return "no limit";
  return amount >= 1000 ? format(amount) : "";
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
  const value = (/** @type {Config} */ config) =>
    make("div", { className: "stack" }, make("span", {}, printable(config.value)), make("small", {}, readable(config)));
  /** @param {Config} config */
  function edit({ name }) {
    const open = () => configs?.filter((it) => it.name === name).forEach((it) => change(kind, owner, it, reload));
    return button("Change", open, { ariaLabel: `Change ${name}` });
  }
  /** @type {Table<Config>} */
  const table = new Table("Configs", ({ name }) => name, [
    { title: "Config", cell: name, order: ({ name }) => name, className: "wide" },
    { title: "Value", cell: value },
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
    const none = configs?.length ? "No config has this in its name." : `This ${kind} has no configs.`;
    const empty = configs ? none : `You need the ACL describe-configs on this ${kind}.`;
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
function change(kind, owner, { name, value, documentation }, reload) {
  const wanted = input("value", { value, placeholder: "default" });
  const example = name.endsWith(".ms")
    ? "Such as 500ms, 12h or 7d. "
    : name.endsWith(".bytes")
      ? "Such as 1MiB or 2G. "
      : "";
  const destroys = DESTRUCTIVE.includes(name);
  openDialog({
    title: `Change ${name} of ${owner}`,
    content: [
      explanation(documentation),
      field("Value", wanted, `${example}Leave it empty for the default.`),
      ...(destroys ? [warning("Records that the new value does not keep are deleted. That cannot be undone.")] : []),
    ],
    action: "Change",
    destroys,
    async submit() {
      await data(path`/${kind}s/${owner}`, {
        method: "PATCH",
        json: { configs: { [name]: wanted.value.trim() || null } },
      });
      reload();
      return `${name} was changed.`;
    },
  });
  wanted.select();
}
