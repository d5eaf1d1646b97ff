import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints ranges of records, as ../README.md describes. Like Streams and Connect, it reads until its position is END. */
public class Ranges {
    public static void main(String[] args) {
        Map<String, Object> config =
                Map.of("bootstrap.servers", args[0], "auto.offset.reset", "none", "fetch.max.wait.ms", "100");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            for (int at = 2; at < args.length; at += 3) {
                TopicPartition partition = new TopicPartition(args[at], 0);
                consumer.assign(List.of(partition));
                consumer.seek(partition, Long.parseLong(args[at + 1]));
                while (consumer.position(partition) < Long.parseLong(args[at + 2])) {
                    consumer.poll(Duration.ofMillis(100)).forEach(Ranges::print);
                }
            }
        }
    }

    private static void print(ConsumerRecord<String, String> record) {
        StringJoiner headers = new StringJoiner(",");
        record.headers().forEach(header -> headers.add(header.key() + "=" + new String(header.value())));
        String value = record.value() == null ? "NULL" : record.value();
        String place = record.topic() + " " + record.offset() + " " + record.timestamp();
        System.out.println(place + " " + record.key() + " " + value + " " + headers);
    }
}
