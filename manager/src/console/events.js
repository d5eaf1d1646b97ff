// What happens, as it happens: each request waits for the next events.

import { whoAmI } from "./api.js";
import { ask, clock, find, make, pause, visible, write } from "./page.js";

/** The most events on the page. */
const MAX_SHOWN = 200;

/** Shows events until the page is closed. Calls `onNews` after each answer with new ones. */
export async function followEvents(onNews) {
  let last = 0;
  for (;;) {
    // If the manager does not answer, the page says so already.
    const events = await eventsAfter(last).catch(() => []);
    if (events.length) {
      const isFirst = last === 0;
      last = events.at(-1).time_us;
      add(events.slice(-MAX_SHOWN), !isFirst);
      if (!isFirst) onNews();
    } else {
      // A manager that many pages ask answers at once.
      await pause(1000);
    }
    await visible();
    showTimes();
  }
}

async function eventsAfter(time) {
  return (await whoAmI()).sees_cluster ? ask(`/v1/events?after=${time}`, { within: 10_000 }) : [];
}

/** The page may be open for days, and yesterday's events have their day. */
function showTimes() {
  for (const time of find("events").querySelectorAll("time")) write(time, clock(Date.parse(time.dateTime) * 1000));
}

function add(events, isNew) {
  const list = find("events");
  const items = events.map((event) =>
    make(
      "li",
      { className: isNew ? "new" : "" },
      make("time", { dateTime: new Date(event.time_us / 1000).toISOString() }, clock(event.time_us)),
      make("span", {}, event.text),
    ),
  );
  items.forEach((item, place) => {
    item.dataset.kind = events[place].kind;
  });
  list.prepend(...items.reverse());
  while (list.children.length > MAX_SHOWN) list.lastElementChild.remove();
}
