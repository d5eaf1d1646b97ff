// The dialog that sends a record.

import { data, path } from "./api.js";
import { parseHex } from "./content.js";
import { openDialog } from "./dialog.js";
import { duration } from "./format.js";
import { field, input, pairs, row, select, textarea } from "./widgets.js";

/** @param {string} text @param {string} format */
function body(text, format) {
  if (format === "hex") return parseHex(text);
  try {
    if (format === "json") JSON.parse(text);
  } catch (error) {
    throw new Error(`the value is not JSON: ${/** @type {Error} */ (error).message}`, { cause: error });
  }
  return text;
}

/** The fields that delay a job. @param {boolean} isPossible Whether the topic delays jobs. */
function delayFields(isPossible) {
  const amount = input("delay", { type: "number", min: "0", step: "any", placeholder: "none", disabled: !isPossible });
  const unit = select("delay-unit", [
    ["1000", "Seconds"],
    ["60000", "Minutes"],
    ["3600000", "Hours"],
    ["86400000", "Days"],
  ]);
  unit.value = "60000";
  unit.disabled = !isPossible;
  const help = isPossible ? "For workers of share groups" : "Requires the topic config share.delivery.delay.ms";

  return {
    element: row(field("Delay", amount, help), field("Unit of the delay", unit)),
    milliseconds: () => Math.ceil(Number(amount.value) * Number(unit.value)),
  };
}

/** @param {import("./topic.js").Topic} topic @param {() => void} onSent */
export function sendRecord({ name, partitions, configs }, onSent) {
  const key = input("key", { placeholder: "null" });
  const partition = input("partition", {
    type: "number",
    min: "0",
    max: String(partitions.length - 1),
    placeholder: "by key",
  });
  const format = select("format", [
    ["text", "Text"],
    ["json", "JSON"],
    ["hex", "Hex"],
  ]);
  const value = textarea("value", { rows: 7 });
  const headers = textarea("headers", { rows: 2 });
  // A user who may not read the configs can still try, because the broker refuses a delay that has no effect.
  const delay = delayFields(configs?.some((it) => it.name === "share.delivery.delay.ms" && Number(it.value) >= 0) ?? true);
  openDialog({
    title: `Send a record to ${name}`,
    content: [
      row(field("Key", key), field("Partition", partition), field("Format of the value", format)),
      field("Value", value),
      field("Headers", headers, "One NAME=VALUE per line"),
      delay.element,
    ],
    action: "Send",
    async submit() {
      const delayMs = delay.milliseconds();
      const typed = { key: key.value, partition: partition.value, delay_ms: delayMs ? String(delayMs) : "" };
      const given = Object.entries(typed).filter(([, text]) => text);
      const query = [...given, ...pairs(headers.value).map((header) => ["header", header.join("=")])]
        .map(([parameter, text]) => `${parameter}=${encodeURIComponent(text)}`)
        .join("&");
      const target = `${path`/topics/${name}/messages`}${query && "?"}${query}`;
      const stored = await data(target, { method: "POST", body: body(value.value, format.value) });
      onSent();
      const delayed = delayMs ? ` Its delay is ${duration(delayMs)}.` : "";
      return `The record was written to partition ${stored.partition} at offset ${stored.offset}.${delayed}`;
    },
  });
}
