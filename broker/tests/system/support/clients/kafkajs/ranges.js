// Prints ranges of records, as ../README.md describes. KafkaJS reads only as a member of a group.

async function readRange(kafka, topic, from, end) {
    const consumer = kafka.consumer({ groupId: `kafkajs-${topic}-${from}`, maxWaitTimeInMs: 100 });
    await consumer.connect();
    await consumer.subscribe({ topic });
    const lines = [];
    let next = from;
    // When the group's coordinator moves, a commit can fail. KafkaJS then joins again, and would repeat the uncommitted records.
    consumer.on(consumer.events.GROUP_JOIN, () => consumer.seek({ topic, partition: 0, offset: next }));
    await new Promise((resolve, reject) => {
        consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error));
        const eachMessage = async ({ message: { offset, timestamp, key, value, headers } }) => {
            const named = Object.entries(headers).map(([name, text]) => `${name}=${text}`);
            lines.push(`${topic} ${offset} ${timestamp} ${key ?? "NULL"} ${value ?? "NULL"} ${named.join(",")}`);
            next = String(Number(offset) + 1);
            if (Number(next) >= Number(end)) {
                resolve();
            }
        };
        consumer.run({ eachMessage }).catch(reject);
    });
    await consumer.disconnect();
    return lines;
}

exports.print = async (kafka, words) => {
    const ranges = Array.from({ length: words.length / 3 }, (_, nth) => words.slice(3 * nth, 3 * nth + 3));
    // All at once, because each group waits for further members at first.
    const lines = await Promise.all(ranges.map((range) => readRange(kafka, ...range)));
    console.log(lines.flat().join("\n"));
};
