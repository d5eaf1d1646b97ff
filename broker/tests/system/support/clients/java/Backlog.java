import java.time.Duration;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Repartitioned;

/**
 * Counts values exactly once with Kafka Streams: Backlog BOOTSTRAP NAME STATE PAUSE_MS
 *
 * It reads the topic NAME-input and writes the count of each value to NAME-counts. It pauses before it counts a record,
 * so that a backlog builds up in NAME-values-repartition.
 */
public class Backlog {
    public static void main(String[] args) {
        Properties config = new Properties();
        config.put("bootstrap.servers", args[0]);
        config.put("application.id", args[1]);
        config.put("state.dir", args[2]);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("num.stream.threads", "2");
        config.put("max.poll.records", "20");
        config.put("transaction.timeout.ms", "120000");
        config.put("repartition.purge.interval.ms", "500");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        Duration pause = Duration.ofMillis(Long.parseLong(args[3]));

        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> input = builder.stream(args[1] + "-input");
        input.selectKey((key, value) -> value)
                .repartition(Repartitioned.as("values"))
                .peek((key, value) -> LockSupport.parkNanos(pause.toNanos()))
                .groupByKey()
                .count(Materialized.as("counts"))
                .toStream()
                .mapValues(count -> count.toString())
                .to(args[1] + "-counts");

        new KafkaStreams(builder.build(), config).start();
    }
}
