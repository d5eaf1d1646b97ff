import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The commands of "Transactions" in ../README.md with Apache Kafka's client, of release 3 or 4. */
public class Transactions {
    private static final Duration POLL = Duration.ofMillis(100);
    private static final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();
    private static String bootstrap;

    public static void main(String[] args) throws IOException {
        bootstrap = args[0];
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            try {
                System.out.println("answer: ok " + obey(line.split(" ")));
            } catch (Exception error) {
                System.out.println(("answer: error " + error + " " + error.getCause()).replace('\n', ' '));
            }
        }
    }

    private static String obey(String[] words) throws Exception {
        var producer = producers.get(words[1]);
        switch (words[0]) {
            case "init" -> producers.put(words[1], start(words[2], words[3]));
            case "begin" -> producer.beginTransaction();
            case "send" -> send(producer, words[2], Integer.parseInt(words[3]), List.of(words).subList(4, words.length));
            case "commit", "abort" -> end(producer, words[0]);
            case "copy" -> copy(words[1], words[2], words[3], Integer.parseInt(words[4]), words[5]);
            case "read" -> {
                return read(words[1], words[2]);
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
        return "";
    }

    private static KafkaProducer<String, String> start(String id, String timeout) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", bootstrap,
                "transactional.id", id,
                "transaction.timeout.ms", timeout,
                "batch.size", "200");
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    private static void send(KafkaProducer<String, String> producer, String topic, int partitions, List<String> values)
            throws Exception {
        List<Future<?>> sent = new ArrayList<>();
        for (String value : values) {
            for (int partition = 0; partition < partitions; partition++) {
                sent.add(producer.send(new ProducerRecord<>(topic, partition, null, value)));
            }
        }
        producer.flush();
        for (Future<?> acknowledgement : sent) {
            acknowledgement.get();
        }
    }

    private static void end(KafkaProducer<String, String> producer, String outcome) {
        if (outcome.equals("commit")) {
            producer.commitTransaction();
        } else {
            producer.abortTransaction();
        }
    }

    private static KafkaConsumer<String, String> consumer(String group) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", bootstrap,
                "group.id", group,
                "isolation.level", "read_committed",
                "enable.auto.commit", "false",
                "auto.offset.reset", "earliest",
                "fetch.max.wait.ms", "100",
                "max.poll.records", "1");
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    private static void copy(String group, String from, String to, int count, String outcome) throws Exception {
        try (var producer = start(group, "60000"); var consumer = consumer(group)) {
            consumer.subscribe(List.of(from));
            List<String> values = new ArrayList<>();
            while (values.size() < count) {
                consumer.poll(POLL).forEach(record -> values.add(record.value()));
            }
            var partition = new TopicPartition(from, 0);
            producer.beginTransaction();
            send(producer, to, 1, values);
            var offsets = Map.of(partition, new OffsetAndMetadata(consumer.position(partition)));
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            end(producer, outcome);
        }
    }

    private static String read(String topic, String last) {
        try (var consumer = consumer("reader")) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            List<String> values = new ArrayList<>();
            while (values.isEmpty() || !values.get(values.size() - 1).equals(last)) {
                consumer.poll(POLL).forEach(record -> values.add(record.value()));
            }
            return String.join(" ", values);
        }
    }
}
