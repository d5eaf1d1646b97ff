// The dialog that sends a record.

import { data, path } from "./api.js";
import { parseHex } from "./content.js";
import { openDialog } from "./dialog.js";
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

/** @param {import("./topic.js").Topic} topic @param {() => void} onSent */
export function sendRecord({ name, partitions }, onSent) {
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
  openDialog({
    title: `Send a record to ${name}`,
    content: [
      row(field("Key", key), field("Partition", partition), field("Format of the value", format)),
      field("Value", value),
      field("Headers", headers, "NAME=VALUE in each line"),
    ],
    action: "Send",
    async submit() {
      const given = Object.entries({ key: key.value, partition: partition.value }).filter(([, text]) => text);
      const query = [...given, ...pairs(headers.value).map((header) => ["header", header.join("=")])]
        .map(([parameter, text]) => `${parameter}=${encodeURIComponent(text)}`)
        .join("&");
      const target = `${path`/topics/${name}/messages`}${query && "?"}${query}`;
      const stored = await data(target, { method: "POST", body: body(value.value, format.value) });
      onSent();
      return `The record is in partition ${stored.partition} at offset ${stored.offset}.`;
    },
  });
}
