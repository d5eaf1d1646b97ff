// The first card of the overview: the throughput of the cluster, and its busiest topics.

import { poll } from "./api.js";
import { number, rate, total } from "./format.js";
import { find, make, show, write } from "./page.js";
import { listTopics } from "./rates.js";
import { isOverview } from "./router.js";
import { figures, link } from "./widgets.js";

const INTERVAL_MS = 3000;
const MAX_SHOWN = 5;

export function followTraffic() {
  const facts = figures();
  const list = make("ul", { id: "busiest", ariaLabel: "The busiest topics" });
  find("traffic").append(facts.element, list);
  const hideIf = (/** @type {unknown} */ error) => error && (find("traffic").hidden = true);
  poll(new AbortController().signal, INTERVAL_MS, hideIf, async () => {
    if (!isOverview()) return;
    const topics = await listTopics();
    const known = topics.filter((topic) => topic.rate !== null);
    find("traffic").hidden = !topics.length;
    const least = known.length && known.length < topics.length ? "\u2265\u00a0" : "";
    facts.update({
      Throughput: least + rate(known.length ? total(known.map((topic) => topic.rate)) : null),
      Records: number(total(topics.map(({ records }) => records))),
      Topics: number(topics.length),
    });
    const busiest = known.filter((topic) => topic.rate).sort((one, other) => Number(other.rate) - Number(one.rate));
    show(list, busiest.slice(0, MAX_SHOWN), {
      key: ({ name }) => name,
      create: ({ name }) => make("li", {}, link("topics", name), make("span")),
      update: (item, topic) => write(item.lastElementChild, rate(topic.rate)),
    });
  });
}
