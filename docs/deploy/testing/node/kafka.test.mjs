// Starts Flotilla with Testcontainers' Kafka module. Run it with: node --test

import assert from "node:assert/strict";
import { test } from "node:test";

import { KafkaContainer } from "@testcontainers/kafka";
import { Kafka } from "kafkajs";

test("a group reads a record", async (t) => {
  const container = await new KafkaContainer("flotilla:0.1.0-dev").start();
  t.after(() => container.stop());
  const kafka = new Kafka({ brokers: [`${container.getHost()}:${container.getMappedPort(9093)}`] });

  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "paid" }] });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: "billing" });
  await consumer.connect();
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  const { message } = await new Promise((resolve) => consumer.run({ eachMessage: resolve }));
  await consumer.disconnect();

  assert.equal(message.value.toString(), "paid");
});
