// The application for sqs-consumer. The test copies it beside options.js, which has the guide's settings.

import { setTimeout as sleep } from "node:timers/promises";

import { SendMessageCommand } from "@aws-sdk/client-sqs";
import { Consumer } from "sqs-consumer";

import { options } from "./options.js";

function note(event, job) {
  console.log(`${event} ${job} at ${Date.now()}`);
}

async function handleMessage(message) {
  const job = message.Body;
  note("started", job);

  if (job === "doomed" || (job === "flaky" && message.Attributes.ApproximateReceiveCount === "1")) {
    throw new Error(`${job} fails`);
  }
  if (job === "long") {
    await sleep(35_000);
  }

  note("finished", job);
  return message;
}

function work() {
  const consumer = Consumer.create({
    ...options,
    handleMessage,
    messageSystemAttributeNames: ["ApproximateReceiveCount"],
    terminateVisibilityTimeout: 1,
  });

  // A failed request must fail the test, although the consumer would continue.
  consumer.on("error", (error) => {
    console.error(error);
    process.exit(1);
  });
  consumer.start();
}

async function send(jobs) {
  for (const job of jobs) {
    note("sending", job);
    const message = { QueueUrl: options.queueUrl, MessageBody: job, DelaySeconds: job === "delayed" ? 3 : 0 };
    await options.sqs.send(new SendMessageCommand(message));
  }
}

const [action, ...jobs] = process.argv.slice(2);
if (action === "work") {
  work();
} else {
  await send(jobs);
}
