// The users, and the dialogs that create, change and delete one.

import { href } from "./address.js";
import { data, path, poll } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { contains, printable } from "./format.js";
import { freshness } from "./freshness.js";
import { make } from "./page.js";
import { Table } from "./table.js";
import { badge, button, card, field, finder, heading, input } from "./widgets.js";

/** @typedef {{name: string, has_password: boolean, is_superuser: boolean}} User */

const INTERVAL_MS = 5000;

/** Says that users and allow ACLs have no effect yet. It is hidden at first. */
export function openClusterWarning() {
  const element = warning("Authentication is off, so only deny ACLs are enforced. To turn it on, run ");
  element.append(make("code", {}, "flotilla cluster access on"), ".");
  element.hidden = true;
  return element;
}

/** @param {AbortSignal} signal */
export function usersPage(signal) {
  /** @type {User[] | undefined} */
  let users;
  /** @type {string | null} */
  let me = null;
  /** @param {User} user */
  function roles({ name, has_password, is_superuser }) {
    const all = [
      name === me && badge("you"),
      is_superuser && badge("superuser", "good"),
      !has_password && badge("no password"),
    ];
    return make("span", { className: "badges" }, ...all.map((role) => role || ""));
  }
  const controls = (/** @type {User} */ { name, has_password }) =>
    make(
      "span",
      { className: "badges" },
      make("a", { href: `${href("acls")}?q=${encodeURIComponent(name)}`, className: "button" }, "ACLs"),
      button("Set password", () => setPassword(name, [], reload), { name: "password" }),
      button("Delete", () => deleteUser(name, name === me, reload), { className: "danger", disabled: !has_password }),
    );
  /** @type {Table<User>} */
  const table = new Table("Users", ({ name }) => name, [
    { title: "User", cell: ({ name }) => make("b", {}, printable(name)), order: ({ name }) => name },
    { title: "", cell: roles },
    { title: "", cell: controls, className: "controls" },
  ]);
  const box = finder("Find users", draw);
  const [problem, isOpen] = [freshness(), openClusterWarning()];

  function draw() {
    if (!users) return;
    const empty = users.length ? "No users match your search." : "There are no users yet.";
    table.update(
      users.filter(({ name }) => contains(name, box.value)),
      empty,
    );
  }

  const reload = poll(signal, INTERVAL_MS, problem.report, async () => {
    const found = await data("/users", { signal });
    ({ users, me } = found);
    isOpen.hidden = found.login_required;
    draw();
  });
  const create = button("Create user", () => setPassword("", users ?? [], reload), { className: "primary" });
  return [heading("Users", box, create), problem.element, isOpen, card(table.element)];
}

/** @param {string} user Empty for a new one. @param {User[]} taken @param {() => void} reload */
function setPassword(user, taken, reload) {
  const name = input("name", { required: true, value: user, readOnly: Boolean(user), autocomplete: "username" });
  const [password, again] = ["password", "again"].map((name) =>
    input(name, { type: "password", autocomplete: "new-password", required: true }),
  );
  openDialog({
    title: user ? `Set the password of ${user}` : "Create a user",
    content: [
      ...(user ? [warning("Clients with the old password can no longer log in.")] : []),
      field("Name", name),
      field("Password", password),
      field("Repeat the password", again),
    ],
    action: user ? "Set password" : "Create",
    async submit() {
      const who = user || name.value.trim().replace(/^User:/i, "");
      if (!who) throw new Error("a user's name must contain more than spaces");
      if (!user && who.includes(":")) {
        throw new Error("a name with a colon cannot log in to the console or over HTTP: choose a name without a colon");
      }
      if (taken.some((other) => other.name === who && other.has_password))
        throw new Error(`user '${who}' already exists`);
      if (password.value !== again.value) throw new Error("the passwords do not match");
      await data(path`/users/${who}`, { method: "PUT", json: { password: password.value } });
      reload();
      return user ? `User ${who} has a new password.` : `User ${who} was created.`;
    },
  });
}

/** @param {string} name @param {boolean} isMe @param {() => void} reload */
function deleteUser(name, isMe, reload) {
  openDialog({
    title: `Delete user ${name}?`,
    content: [
      warning(
        `${isMe ? "This is you. You" : "The user"} can no longer log in with a password or an access key. ` +
          "The ACLs are kept.",
      ),
    ],
    action: "Delete user",
    destroys: true,
    async submit() {
      await data(path`/users/${name}`, { method: "DELETE" });
      reload();
      return `User ${name} was deleted.`;
    },
  });
}
