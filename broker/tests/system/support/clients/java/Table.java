import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;

import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.InvalidStateStoreException;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.QueryableStoreTypes;

/**
 * Keeps the last value of each key with Kafka Streams: Table BOOTSTRAP NAME DIRECTORY [CONFIG=VALUE ...]
 *
 * It reads the topic NAME-updates into a store in DIRECTORY/state, whose changelog gets the configs. Twice a second it
 * writes the store to DIRECTORY/table. While DIRECTORY/pause exists, a restoration stops after its first records.
 */
public class Table {
    private record Restoration(Path pause) implements StateRestoreListener {
        @Override
        public void onRestoreStart(TopicPartition partition, String store, long start, long end) {}

        @Override
        public void onBatchRestored(TopicPartition partition, String store, long offset, long count) {
            if (Files.exists(pause)) {
                System.out.println("paused in partition " + partition.partition());
            }
            while (Files.exists(pause)) {
                LockSupport.parkNanos(50_000_000);
            }
        }

        @Override
        public void onRestoreEnd(TopicPartition partition, String store, long count) {
            System.out.println("restored " + count + " records");
        }
    }

    public static void main(String[] args) throws Exception {
        Path directory = Path.of(args[2]);
        Properties config = new Properties();
        config.put("bootstrap.servers", args[0]);
        config.put("application.id", args[1]);
        config.put("state.dir", directory.resolve("state").toString());
        config.put("processing.guarantee", "at_least_once");
        config.put("replication.factor", "3");
        config.put("commit.interval.ms", "200");
        config.put("auto.offset.reset", "earliest");
        config.put("heartbeat.interval.ms", "300");
        config.put("session.timeout.ms", "6000");
        // A restoration takes many fetches, so that a broker can die between two of them.
        config.put("restore.consumer.max.partition.fetch.bytes", "1024");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        Map<String, String> changelog = new HashMap<>();
        for (int at = 3; at < args.length; at++) {
            changelog.put(args[at].split("=")[0], args[at].split("=")[1]);
        }

        StreamsBuilder builder = new StreamsBuilder();
        var store = Materialized.<String, String, KeyValueStore<Bytes, byte[]>>as("table");
        builder.<String, String>stream(args[1] + "-updates")
                .toTable(store.withCachingDisabled().withLoggingEnabled(changelog));
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setGlobalStateRestoreListener(new Restoration(directory.resolve("pause")));
        streams.start();
        while (true) {
            Thread.sleep(500);
            try {
                Path written = Files.write(directory.resolve("table.new"), rows(streams));
                Files.move(written, directory.resolve("table"), StandardCopyOption.ATOMIC_MOVE);
            } catch (InvalidStateStoreException notYet) {
                // It is joining its group, or restoring the store.
            }
        }
    }

    private static List<String> rows(KafkaStreams streams) {
        var type = QueryableStoreTypes.<String, String>keyValueStore();
        List<String> rows = new ArrayList<>();
        try (var all = streams.store(StoreQueryParameters.fromNameAndType("table", type)).all()) {
            all.forEachRemaining(row -> rows.add(row.key + " " + row.value));
        }
        return rows;
    }
}
