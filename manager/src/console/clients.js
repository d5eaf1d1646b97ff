// The Kafka clients that cause the most load.

import { poll, request } from "./api.js";
import { contains, printable, size } from "./format.js";
import { freshness } from "./freshness.js";
import { make } from "./page.js";
import { numeric, Table } from "./table.js";
import { card, finder, heading, hint } from "./widgets.js";

/**
 * @typedef {object} Client
 * @property {number} broker
 * @property {string | null} user
 * @property {string} client_id
 * @property {string} address
 * @property {number} requests
 * @property {number} bytes_in
 * @property {number} bytes_out
 */

const INTERVAL_MS = 2000;

/** @param {Client} client */
const key = ({ broker, user, client_id, address }) => JSON.stringify([broker, user, client_id, address]);

/** @param {AbortSignal} signal */
export function clientsPage(signal) {
  /** @type {Client[] | undefined} */
  let clients;
  /** @type {Table<Client>} */
  const table = new Table("Busiest clients", key, [
    { title: "Client id", cell: (it) => make("b", {}, printable(it.client_id || "-")), order: (it) => it.client_id },
    { title: "User", cell: ({ user }) => printable(user ?? "-"), order: ({ user }) => user },
    { title: "Address", cell: ({ address }) => address, order: ({ address }) => address, className: "minor" },
    numeric("Broker", ({ broker }) => broker, String, "minor"),
    numeric("Requests", ({ requests }) => requests),
    numeric("Bytes in", ({ bytes_in }) => bytes_in, size),
    numeric("Bytes out", ({ bytes_out }) => bytes_out, size),
  ]);
  const box = finder("Find clients", draw);
  const problem = freshness();

  function draw() {
    if (!clients) return;

    const found = clients.filter(({ client_id, user, address }) =>
      [client_id, user ?? "", address].some((text) => contains(text, box.value)),
    );
    table.update(found, clients.length ? "No clients match your search." : "No broker reports a Kafka client.");
  }

  poll(signal, INTERVAL_MS, problem.report, async () => {
    clients = (await request("/v1/clients", { signal })).clients;
    draw();
  });

  const scope = hint("The ten busiest Kafka clients of each broker, with their totals for the last minute.");
  return [heading("Busiest clients", box), problem.element, card(table.element), scope];
}
