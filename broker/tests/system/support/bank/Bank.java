import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** The bank of README.md with Kafka Streams. */
public class Bank {
    public static void main(String[] args) {
        String name = args[1];
        Path directory = Path.of(args[3]);
        Properties config = new Properties();
        config.put("bootstrap.servers", args[0]);
        config.put("application.id", name);
        config.put("state.dir", directory.resolve("state-" + args[2]).toString());
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("replication.factor", "3");
        config.put("heartbeat.interval.ms", "300");
        config.put("session.timeout.ms", "6000");
        // Records reach the brokers well before their commit, so most faults meet an open transaction.
        config.put("producer.linger.ms", "5");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);

        var balances = Materialized.<String, String>as(Stores.inMemoryKeyValueStore("balances"))
                .withCachingDisabled()
                .withLoggingEnabled(Map.of("segment.ms", "1000", "min.cleanable.dirty.ratio", "0.01"));
        StreamsBuilder builder = new StreamsBuilder();
        var ledger = builder.<String, String>stream(name + "-transfers")
                .flatMap((key, transfer) -> entries(transfer))
                .groupByKey()
                .aggregate(() -> "none 0 0", (account, entry, last) -> book(entry, last), balances)
                .toStream();
        ledger.to(name + "-ledger");
        ledger.foreach((account, entry) -> holdIfAsked(directory));

        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            while (error.getCause() != null) {
                error = error.getCause();
            }
            System.out.println("fatal: " + error);
            Runtime.getRuntime().halt(1);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
    }

    private static List<KeyValue<String, String>> entries(String transfer) {
        String[] words = transfer.split(" ");
        return List.of(
                KeyValue.pair(words[1], words[0] + " -" + words[3]),
                KeyValue.pair(words[2], words[0] + " " + words[3]));
    }

    private static String book(String entry, String last) {
        return entry + " " + (Long.parseLong(last.split(" ")[2]) + Long.parseLong(entry.split(" ")[1]));
    }

    private static void holdIfAsked(Path directory) {
        if (Files.exists(directory.resolve("hold"))) {
            System.out.println("holding");
            while (true) {
                LockSupport.park();
            }
        }
    }
}
