// Answers for the manager as a large cluster would: the topic `wide` has 10,000 partitions, and there are 2,000 more
// topics, 600 groups and 5,000 events. All other requests go to the real manager.

const PARTITIONS = 10_000;
const send = window.fetch;
const many = (length, make) => Array.from({ length }, (_, at) => make(at));
const placed = (partition) => ({ partition, leader: 1 + (partition % 3), replicas: [1, 2, 3], in_sync: [1, 2, 3] });
const topics = many(2000, (at) => ({ name: `small-${at}`, partitions: 1, replicas: 3, whole: 1 }));

/** Each partition has ten records, and the last partition has the newest ones. */
function search({ next, max }) {
  const messages = [];
  for (const [name, range] of Object.entries(next)) {
    for (const partition = Number(name); range[0] < range[1] && messages.length < max; range[0]++) {
      const [offset, value] = [range[0], `${partition}/${range[0]}`];
      messages.push({ partition, offset, timestamp_ms: 10 * partition + offset, key: null, value, bytes: 6 });
    }
    if (range[0] === range[1]) delete next[name];
  }
  return { messages, next, scanned: messages.length, skipped: 0, unavailable: [] };
}

const ANSWERS = {
  "/v1/partitions": (query) => ({
    partitions: many(Number(query.get("limit")), (at) => ({ topic: "wide", ...placed(at) })),
    next: "wide/600",
  }),
  "/v1/topics": () => ({ count: topics.length, topics: topics.slice(0, 100) }),
  "/v1/events": (query) =>
    query.get("after") === "0" ? many(5000, (at) => ({ time_us: at + 1, kind: "leader", text: `event ${at}` })) : [],
  "/v1/data/topics": () => ({ topics }),
  "/v1/data/topics/wide": () => ({
    name: "wide",
    partitions: many(PARTITIONS, (at) => ({ ...placed(at), start: 0, end: 10, bytes: at })),
    configs: null,
  }),
  "/v1/data/topics/wide/search": (_, body) => search(JSON.parse(body)),
  "/v1/data/groups": () => ({
    groups: many(600, (at) => ({ group: `group-${at}`, state: "Stable", members: 1, lag: at, topics: { wide: at } })),
    complete: false,
    cause: "broker 1 has too many groups to list",
  }),
  "/v1/data/groups/group-0": () => ({
    state: "Stable",
    assignor: "range",
    members: [{ member: "m", instance: null, client: "c", host: "/127.0.0.1" }],
    partitions: many(PARTITIONS, (at) => ({
      topic: "wide",
      partition: at,
      member: "m",
      committed: 0,
      end: at,
      lag: at,
    })),
  }),
};

window.fetch = async (url, options) => {
  const { pathname, searchParams } = new URL(url);
  return pathname in ANSWERS ? Response.json(ANSWERS[pathname](searchParams, options.body)) : send(url, options);
};
