// Every change begins with a dialog, which stays open with the reason if the cluster refuses.

import { printable } from "./format.js";
import { find, make, write } from "./page.js";
import { button, field, hint, input, notice } from "./widgets.js";

const TOAST_MS = 6000;
let toastTimer = 0;

/** Says briefly what was done. @param {string} text */
export function toast(text) {
  write(find("toast"), printable(text));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => write(find("toast"), ""), TOAST_MS);
}

/** @typedef {(Node | string)[]} Content */

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {Content | Promise<Content>} content Nothing can be submitted until the content has arrived.
 * @property {string} action The text of the button that makes the change.
 * @property {string} [dismiss] The text of the button that closes the dialog without a change.
 * @property {boolean} [destroys]
 * @property {() => Promise<Content>} [preview] Says what the fields would do. The change needs a current preview.
 * @property {() => Promise<string>} submit Makes the change, and returns what it has done.
 */

/**
 * Opens a dialog. Without a field, the button that dismisses it has the focus. With a preview, Enter in a field only
 * previews, and the change has a button of its own.
 * @param {Question} question
 */
export async function openDialog({ title, content, action, dismiss = "Cancel", destroys = false, preview, submit }) {
  const problem = notice();
  const loading = hint("Loading\u2026");
  const outcome = make("div", { className: "preview", role: "status", hidden: true });
  const cancel = button(dismiss, () => dialog.close());
  const confirm = make("button", { className: destroys ? "primary danger" : "primary", disabled: true }, action);
  const first = preview ? make("button", { disabled: true }, "Preview") : confirm;
  const actions = make("div", { className: "actions" }, cancel, ...new Set([first, confirm]));
  const form = make("form", {}, make("h2", {}, printable(title)), loading, outcome, problem.element, actions);
  const dialog = make("dialog", { ariaLabel: title, onclose: () => dialog.remove() }, form);
  let edits = 0;

  /** @param {() => Promise<Content>} describe */
  async function showPreview(describe) {
    const before = edits;
    const described = await describe();
    // A field may have changed while the broker answered.
    if (edits !== before) return;

    outcome.replaceChildren(...described);
    outcome.hidden = confirm.disabled = false;
  }

  function withdrawPreview() {
    edits++;
    outcome.hidden = confirm.disabled = true;
  }

  async function change() {
    const done = await submit();
    dialog.close();
    toast(done);
  }

  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (form.ariaBusy) return;

    form.ariaBusy = "true";
    problem.report();
    try {
      await (preview && event.submitter !== confirm ? showPreview(preview) : change());
    } catch (error) {
      problem.report(error);
      // Closing the dialog does not take the request back.
      if (!dialog.open) toast(`${title}: ${problem.element.textContent}`);
    }
    form.ariaBusy = null;
  });
  if (preview) {
    form.addEventListener("input", withdrawPreview);
    form.addEventListener("change", ({ target }) => target instanceof HTMLSelectElement && withdrawPreview());
  }

  document.body.append(dialog);
  dialog.showModal();
  try {
    loading.replaceWith(...(await content));
    first.disabled = false;
    /** @type {HTMLElement | null} */ (form.querySelector(":is(input, select, textarea):enabled"))?.focus();
  } catch (error) {
    loading.remove();
    problem.report(error);
  }
}

/** The field in which a person confirms a deletion. @param {string} kind @param {string} name */
export function typedName(kind, name) {
  const typed = input("name", { required: true });

  function check() {
    if (typed.value.trim() !== name) throw new Error(`type ${name} to delete this ${kind}`);
  }

  return { element: field(`Type the ${kind}'s name to confirm`, typed), check };
}

/** What a person must know before submitting. @param {string} text */
export const warning = (text) => make("p", { className: "warning" }, printable(text));
