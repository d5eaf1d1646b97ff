// A worker for a Flotilla queue. Usage: node worker.mjs QUEUE

import { setTimeout as sleep } from "node:timers/promises";

// Replace this with your work. It must not block the event loop, which renews the lock.
async function work(job) {
  if (!(Number(job) >= 0)) throw new Error(`not a number: ${job}`);
  await sleep(1000 * Number(job));
  console.log("done:", job);
}

const queue = process.argv[2];
const broker = process.env.FLOTILLA_URL ?? "http://127.0.0.1:8001";
let stopping = false;
process.on("SIGTERM", () => (stopping = true));

// Repeats the request while the broker is unavailable. Status 409 means that the lock is lost.
async function post(route, query, body) {
  const url = `${broker}/topics/${queue}/${route}?consumer=${queue}${query}`;
  for (;;) {
    const { status, answer } = await fetch(url, { method: "POST", body, signal: AbortSignal.timeout(60_000) })
      .then(async (response) => ({ status: response.status, answer: await response.json() }))
      .catch((error) => ({ status: 503, answer: { error: error.message } }));
    if (answer.error) console.error(answer.error);
    if (status === 200 || status === 409) return answer;
    if (status < 500 || stopping) process.exit(1);
    await sleep(1000);
  }
}

// Returns the acknowledgement for a job, and renews the job's lock until then.
async function run({ value, receipt }, lockMs) {
  const renewing = setInterval(() => post("acks", "", JSON.stringify({ renew: [receipt] })), lockMs / 3);
  try {
    await work(value);
    return { accept: [receipt] };
  } catch (error) {
    return { release: [receipt], reason: String(error) };
  } finally {
    clearInterval(renewing);
  }
}

while (!stopping) {
  let lease = await post("leases", "&wait_ms=5000");
  while (lease.messages?.length) {
    const ack = await run(lease.messages[0], lease.lock_ms);
    // One request acknowledges this job and leases the next.
    lease = await post("acks", stopping ? "" : "&lease=1", JSON.stringify(ack));
  }
}
