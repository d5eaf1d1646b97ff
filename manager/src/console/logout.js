// Ends the login. A browser keeps its password until it is given another one: see `/v1/logout`.

import { toast } from "./dialog.js";

export function logOut() {
  // Unlike `fetch`, this takes a login of its own.
  const request = new XMLHttpRequest();
  request.open("GET", `${location.origin}/v1/logout`, true, "logout", "logout");
  request.onloadend = () => {
    if (request.status === 200) location.replace(`${location.origin}/`);
    else toast("The manager does not respond, so you are still logged in. Closing the browser logs you out.");
  };
  request.send();
}
