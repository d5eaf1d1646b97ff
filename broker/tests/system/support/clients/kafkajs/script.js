// The script of ../README.md with KafkaJS: script.js BOOTSTRAP NAME
// KafkaJS has only gzip built in. Packages add the other codecs, as its documentation describes.

const assert = require("node:assert");
const { readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { CompressionCodecs, CompressionTypes, Kafka, logLevel } = require("kafkajs");
const lz4 = require("lz4js");
const xxh32 = require("lz4js/xxh32");
const { ZstdCodec } = require("zstd-codec");

const [bootstrap, name] = process.argv.slice(2);
const partitions = 4;
const records = 40;
const { KAFKA_CA, KAFKA_USER, KAFKA_PASSWORD } = process.env;
const security = KAFKA_CA && {
    ssl: { ca: [readFileSync(KAFKA_CA, "utf-8")] },
    sasl: { mechanism: "scram-sha-512", username: KAFKA_USER, password: KAFKA_PASSWORD },
};
const kafka = new Kafka({
    clientId: "script",
    brokers: bootstrap.split(","),
    logLevel: logLevel.NOTHING,
    ...security,
});

// Long enough that each codec makes a batch shorter.
function line(kind, number) {
    return `${kind} ${`${number}`.padStart(30, "0")}`;
}

function codec(compress, decompress) {
    return () => ({
        compress: async ({ buffer }) => Buffer.from(compress(buffer)),
        decompress: async (buffer) => Buffer.from(decompress(buffer)),
    });
}

// lz4js calls its blocks linked, which Apache Kafka refuses, too. A batch here is one block, so it is independent.
function compressLz4(data) {
    const frame = lz4.compress(data);
    frame[4] |= 0x20;
    frame[6] = xxh32.hash(0, frame, 4, 2) >> 8;
    return frame;
}

async function addCodecs() {
    const zstd = await new Promise((resolve) => ZstdCodec.run(({ Simple }) => resolve(new Simple())));
    CompressionCodecs[CompressionTypes.Snappy] = require("kafkajs-snappy");
    CompressionCodecs[CompressionTypes.LZ4] = codec(compressLz4, lz4.decompress);
    CompressionCodecs[CompressionTypes.ZSTD] = codec(
        (data) => zstd.compress(data),
        (data) => zstd.decompress(data),
    );
}

async function send(kind, compression = CompressionTypes.None) {
    const producer = kafka.producer({ idempotent: true });
    await producer.connect();
    const messages = Array.from({ length: records }, (_, number) => ({ key: `${number}`, value: line(kind, number) }));
    await producer.send({ topic: name, compression, messages });
    await producer.disconnect();
}

const found = [];

// A member commits after each batch and when it leaves.
async function join() {
    const consumer = kafka.consumer({ groupId: name, heartbeatInterval: 300, maxWaitTimeInMs: 200 });
    const member = { consumer, assigned: 0 };
    consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
        member.assigned = (payload.memberAssignment[name] ?? []).length;
    });
    await consumer.connect();
    await consumer.subscribe({ topic: name, fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => found.push(message.value.toString()) });
    return member;
}

// Waits until each member has the same number of partitions.
async function share(...members) {
    while (members.some(({ assigned }) => assigned !== partitions / members.length)) {
        await sleep(50);
    }
}

// Waits for all records of these kinds. No other record may come.
async function read(...kinds) {
    const expected = kinds.flatMap((kind) => Array.from({ length: records }, (_, number) => line(kind, number)));
    while (found.length < expected.length) {
        await sleep(50);
    }
    assert.deepStrictEqual(found.splice(0).sort(), expected.sort());
}

async function main() {
    await addCodecs();
    if (name === "--read") {
        return require("./ranges").print(kafka, process.argv.slice(4));
    }
    const admin = kafka.admin();
    await admin.connect();
    const topics = [name, `${name}-gone`].map((topic) => ({ topic, numPartitions: partitions, replicationFactor: 3 }));
    assert(await admin.createTopics({ topics }));
    console.log("creates topics");

    const [first, second] = await Promise.all([join(), join()]);
    await share(first, second);
    await send("none");
    await send("gzip", CompressionTypes.GZIP);
    await send("snappy", CompressionTypes.Snappy);
    await send("lz4", CompressionTypes.LZ4);
    await send("zstd", CompressionTypes.ZSTD);
    await read("none", "gzip", "snappy", "lz4", "zstd");
    console.log("two members of a group share the records, with each compression");
    await first.consumer.disconnect();
    await share(second);
    await send("alone");
    await read("alone");
    console.log("one leaves, and the other goes on with all partitions");
    await second.consumer.disconnect();
    await send("later");
    const third = await join();
    await read("later");
    console.log("a new member continues after the last commit");

    const { groups } = await admin.listGroups();
    const described = await admin.describeGroups([name]);
    assert(groups.some(({ groupId }) => groupId === name));
    assert.deepStrictEqual([described.groups[0].state, described.groups[0].members.length], ["Stable", 1]);
    await third.consumer.disconnect();
    console.log("lists and describes the group");
    await admin.deleteTopics({ topics: [`${name}-gone`] });
    await admin.disconnect();
    console.log("deletes a topic");
}

setTimeout(() => assert.fail(`not done in time; found ${found}`), 150_000).unref();
main();
