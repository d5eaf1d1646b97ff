// The ACLs, and the dialogs that add and remove them.

import { data, poll } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { contains, printable } from "./format.js";
import { freshness } from "./freshness.js";
import { count, make } from "./page.js";
import { Table } from "./table.js";
import { openClusterWarning } from "./users.js";
import { badge, button, card, field, finder, heading, input, row, select } from "./widgets.js";

/**
 * @typedef {object} Acl
 * @property {string} user
 * @property {string} effect
 * @property {string} operation
 * @property {string} resource
 * @property {string | null} [name]
 * @property {boolean} [is_prefix]
 * @property {string | null} [from]
 */

const INTERVAL_MS = 5000;

/** The operations that mean something for each kind of resource. @type {Record<string, string[]>} */
const OPERATIONS = {
  topic: ["read", "write", "describe", "create", "delete", "alter", "describe-configs", "alter-configs", "all"],
  group: ["read", "describe", "delete", "describe-configs", "alter-configs", "all"],
  "transactional-id": ["write", "describe", "all"],
  cluster: ["describe", "create", "alter", "describe-configs", "alter-configs", "idempotent-write", "all"],
};

/** @param {Acl} acl */
const who = ({ user }) => (user === "*" ? "everyone" : printable(user));

/** @param {Acl} acl */
function what({ resource, name, is_prefix }) {
  const kind = resource.replace("-", " ");
  if (resource === "cluster") return "the cluster";
  if (name == null) return `all ${kind}s`;
  return printable(is_prefix ? `${kind}s that begin with ${name}` : `${kind} ${name}`);
}

/** @param {AbortSignal} signal */
export function aclsPage(signal) {
  /** @type {Acl[] | undefined} */
  let acls;
  /** @type {Table<Acl>} */
  const table = new Table("ACLs", (acl) => JSON.stringify(acl), [
    { title: "User", cell: (acl) => make(acl.user === "*" ? "i" : "b", {}, who(acl)), order: who },
    {
      title: "Effect",
      cell: ({ effect }) => badge(effect, effect === "allow" ? "good" : "bad"),
      order: ({ effect }) => effect,
    },
    { title: "Operation", cell: ({ operation }) => operation, order: ({ operation }) => operation },
    { title: "Resource", cell: what, order: what },
    { title: "From", cell: ({ from }) => from ?? "anywhere", className: "minor" },
    {
      title: "",
      cell: (acl) => button("Remove", () => remove(acl, reload), { className: "danger" }),
      className: "controls",
    },
  ]);
  const box = finder("Find ACLs", draw);
  const [problem, isOpen] = [freshness(), openClusterWarning()];

  function draw() {
    if (!acls) return;
    const found = acls.filter((acl) => [who(acl), what(acl)].some((text) => contains(text, box.value)));
    table.update(found, acls.length ? "No ACLs match your search." : "There are no ACLs yet.");
  }

  const reload = poll(signal, INTERVAL_MS, problem.report, async () => {
    const [found, { login_required }] = await Promise.all([data("/acls", { signal }), data("/users", { signal })]);
    acls = found.acls;
    isOpen.hidden = login_required;
    draw();
  });
  const create = button("Add ACLs", () => add(reload), { className: "primary" });
  return [heading("ACLs", box, create), problem.element, isOpen, card(table.element)];
}

/** @param {() => void} reload */
function add(reload) {
  const choices = (/** @type {string} */ name, /** @type {string[]} */ values) =>
    select(
      name,
      values.map((value) => [value, value]),
    );
  const user = input("user", { required: true });
  const effect = choices("effect", ["allow", "deny"]);
  const resource = choices("resource", Object.keys(OPERATIONS));
  const name = input("name", { required: true });
  const from = input("from", { placeholder: "anywhere" });
  const operations = make("fieldset");

  function adapt() {
    name.disabled = resource.value === "cluster";
    const boxes = OPERATIONS[resource.value].map((value) =>
      make("label", {}, input(value, { type: "checkbox" }), value),
    );
    operations.replaceChildren(make("legend", {}, "Operations"), ...boxes);
  }

  resource.addEventListener("change", adapt);
  adapt();
  openDialog({
    title: "Add ACLs",
    content: [
      row(field("User", user, "* for everyone"), field("Effect", effect, "A deny overrides every allow")),
      row(field("Resource", resource), field("Name", name, "orders, orders* for a prefix, or * for all")),
      operations,
      field("From this IP address", from),
    ],
    action: "Add",
    async submit() {
      if (!user.value.trim()) throw new Error("a user's name must contain more than spaces");

      const pattern = name.disabled ? "*" : name.value.trim();
      const acl = {
        user: user.value.trim(),
        effect: effect.value,
        resource: resource.value,
        ...(pattern !== "*" && { name: pattern.replace(/\*$/, ""), is_prefix: pattern.endsWith("*") }),
        from: from.value.trim() || null,
      };
      const chosen = [...operations.querySelectorAll("input")].filter(({ checked }) => checked);
      if (!chosen.length) throw new Error("choose at least one operation");
      const json = { add: chosen.map((box) => ({ ...acl, operation: box.name })) };
      const { added } = await data("/acls", { method: "PATCH", json });
      reload();
      return added ? `Added ${count(added, "ACL")}.` : "These ACLs already exist.";
    },
  });
}

/** @param {Acl} acl @param {() => void} reload */
function remove(acl, reload) {
  const [verb, result] =
    acl.effect === "allow" ? ["allows", "rely on it will be denied"] : ["denies", "it blocks may gain access"];
  const rule =
    `The ACL ${verb} ${acl.operation} on ${what(acl)} for ${who(acl)}${acl.from ? ` from ${acl.from}` : ""}.`;
  openDialog({
    title: "Remove this ACL?",
    content: [warning(`${rule} Clients that ${result}.`)],
    action: "Remove ACL",
    destroys: true,
    async submit() {
      await data("/acls", { method: "PATCH", json: { remove: [acl] } });
      reload();
      return "The ACL was removed.";
    },
  });
}
