import java.time.Duration;
import java.util.List;
import java.util.Map;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Reads a topic from a rack, as ../README.md describes. Its redirects age after five seconds. */
public class Rack {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", args[0],
                "client.rack", args[2],
                "auto.offset.reset", "none",
                "isolation.level", "read_committed",
                "metadata.max.age.ms", "5000");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            TopicPartition partition = new TopicPartition(args[1], 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            while (true) {
                var records = consumer.poll(Duration.ofMillis(100));
                if (records.isEmpty()) {
                    continue;
                }
                long end = records.records(partition).get(records.count() - 1).offset() + 1;
                long watermark = end + consumer.currentLag(partition).orElse(0);
                for (var record : records) {
                    System.out.println("record " + record.offset() + " " + watermark + " " + record.value());
                }
            }
        }
    }
}
