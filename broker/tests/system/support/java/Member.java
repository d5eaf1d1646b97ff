import java.io.PrintWriter;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** The same as member.py, with Apache Kafka's own client: Member BOOTSTRAP GROUP TOPIC NOTES */
public class Member {
    private static PrintWriter notes;

    /** Writes a line of JSON. Lists of numbers look the same in Java and in JSON. */
    private static void note(String what) {
        notes.println("{\"at\": " + System.nanoTime() / 1e9 + ", " + what + "}");
    }

    public static void main(String[] args) throws Exception {
        notes = new PrintWriter(new java.io.FileWriter(args[3]), true);
        Properties config = new Properties();
        config.put("bootstrap.servers", args[0]);
        config.put("group.id", args[1]);
        config.put("auto.offset.reset", "earliest");
        config.put("enable.auto.commit", "false");
        config.put("session.timeout.ms", "6000");
        config.put("heartbeat.interval.ms", "500");
        config.put("key.deserializer", ByteArrayDeserializer.class);
        config.put("value.deserializer", ByteArrayDeserializer.class);

        AtomicBoolean stopped = new AtomicBoolean();
        Thread main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopped.set(true);
            try {
                main.join();
            } catch (InterruptedException ended) {
                // The process ends anyway.
            }
        }));

        Set<Integer> unseen = new HashSet<>();
        Map<TopicPartition, OffsetAndMetadata> uncommitted = new HashMap<>();
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(config)) {
            consumer.subscribe(List.of(args[2]), new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> revoked) {}

                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
                    unseen.clear();
                    uncommitted.clear();
                    assigned.forEach(partition -> unseen.add(partition.partition()));
                    int generation = consumer.groupMetadata().generationId();
                    note("\"assigned\": " + new ArrayList<>(unseen) + ", \"generation\": " + generation);
                }
            });
            while (!stopped.get()) {
                List<List<Long>> begins = new ArrayList<>();
                List<List<Long>> read = new ArrayList<>();
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(200))) {
                    List<Long> place = List.of((long) record.partition(), record.offset());
                    read.add(place);
                    if (unseen.remove(record.partition())) {
                        begins.add(place);
                    }
                    uncommitted.put(
                            new TopicPartition(record.topic(), record.partition()),
                            new OffsetAndMetadata(record.offset() + 1));
                }
                if (!read.isEmpty()) {
                    note("\"begins\": " + begins + ", \"read\": " + read);
                }
                if (uncommitted.isEmpty()) {
                    continue;
                }
                List<List<Long>> commit = new ArrayList<>();
                uncommitted.forEach((partition, offset) ->
                        commit.add(List.of((long) partition.partition(), offset.offset())));
                note("\"commits\": " + commit);
                try {
                    consumer.commitSync(uncommitted);
                    note("\"committed\": " + commit);
                    uncommitted.clear();
                } catch (KafkaException rebalancing) {
                    System.err.println("commit: " + rebalancing);
                }
            }
        }
    }
}
