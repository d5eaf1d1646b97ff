// The login. The browser keeps the password, and sends it with each request of every tab.

/** Tells the other tabs of a logout. A tab in the background sends no request, and would not notice it. */
const logouts = new BroadcastChannel("logout");

/** Replaces the console with the page that offers a login. Nothing that the console has loaded is kept. */
function leave() {
  document.body.hidden = true;
  location.replace(`${location.origin}/login.html`);
}

export function followLogouts() {
  logouts.onmessage = leave;
  // The button Back would otherwise restore a page from before a logout.
  addEventListener("pageshow", ({ persisted }) => persisted && location.reload());
}

/**
 * Sends a request to the manager that served the page. If the login has ended, the console closes instead.
 * @param {string} target @param {RequestInit} options @returns {Promise<Response>}
 */
export async function send(target, options) {
  // With this header, a refusal does not make the browser ask for a password.
  const headers = { "X-Requested-With": "console" };
  // A relative URL would inherit a login in the page's address, which `fetch` refuses.
  const response = await fetch(location.origin + target, { ...options, headers, cache: "no-store" });
  if (response.status !== 401) return response;

  leave();
  return new Promise(() => {});
}

/**
 * A browser keeps its password until it is given another one: see `/v1/logout`.
 * @returns {Promise<boolean>} Whether the browser has forgotten the password.
 */
export async function forgetPassword() {
  // Unlike `fetch`, this takes a login of its own.
  const request = new XMLHttpRequest();
  request.open("GET", `${location.origin}/v1/logout`, true, "logout", "logout");
  await new Promise((resolve) => Object.assign(request, { onloadend: resolve }).send());

  const isForgotten = request.status === 200;
  if (isForgotten) logouts.postMessage(null);
  return isForgotten;
}

/** Returns whether the logout has succeeded. */
export async function logOut() {
  const isForgotten = await forgetPassword();
  if (isForgotten) leave();
  return isForgotten;
}
