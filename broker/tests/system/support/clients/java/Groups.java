import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The commands of "Groups" in ../README.md with Apache Kafka's client: Groups BOOTSTRAP */
public class Groups {
    private static final Duration POLL = Duration.ofMillis(100);
    private static String bootstrap;

    private abstract static class Member extends Thread {
        final String topic;
        final Map<String, String> options = new HashMap<>();
        final Map<String, Object> config = new HashMap<>();
        final CountDownLatch resumed = new CountDownLatch(1);
        volatile boolean stopped;

        Member(String[] words) {
            super(words[1]);
            setDaemon(true);
            topic = words[3];
            for (int at = 4; at < words.length; at++) {
                String[] option = words[at].split("=", 2);
                options.put(option[0], option[1]);
            }
            config.putAll(Map.of("bootstrap.servers", bootstrap, "client.id", words[1], "group.id", words[2]));
            config.put("key.deserializer", StringDeserializer.class);
            config.put("value.deserializer", StringDeserializer.class);
            if (options.containsKey("user")) {
                config.putAll(Map.of("security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "SCRAM-SHA-512"));
                String login = "org.apache.kafka.common.security.scram.ScramLoginModule required"
                        + " username=\"%s\" password=\"%s\";";
                config.put("sasl.jaas.config", login.formatted(options.get("user"), options.get("password")));
            }
        }

        void event(String kind, List<String> words) {
            System.out.println("event: " + getName() + " " + kind + " " + String.join(" ", words));
        }
    }

    private static class Reader extends Member implements ConsumerRebalanceListener {
        Reader(String[] words) {
            super(words);
            config.putAll(Map.of("auto.offset.reset", "earliest", "enable.auto.commit", false));
            Map.of("protocol", "group.protocol", "assignor", "group.remote.assignor", "instance", "group.instance.id")
                    .forEach((option, name) -> config.compute(name, (key, old) -> options.get(option)));
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            event("assigned", partitions.stream().map(it -> it.topic() + ":" + it.partition()).toList());
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            event("revoked", partitions.stream().map(it -> it.topic() + ":" + it.partition()).toList());
        }

        @Override
        public void run() {
            try (var consumer = new KafkaConsumer<String, String>(config)) {
                if (topic.startsWith("^")) {
                    consumer.subscribe(new SubscriptionPattern(topic), this);
                } else {
                    consumer.subscribe(List.of(topic), this);
                }
                boolean isCommitted = true;
                while (!stopped) {
                    try {
                        List<String> read = new ArrayList<>();
                        for (var record : consumer.poll(POLL)) {
                            read.add(record.topic() + ":" + record.partition() + ":" + record.offset());
                        }
                        if (!read.isEmpty()) {
                            event("read", read);
                            isCommitted = false;
                        }
                        if (!isCommitted) {
                            consumer.commitSync();
                            isCommitted = true;
                        }
                    } catch (KafkaException error) {
                        event("error", List.of(error.toString()));
                    }
                }
            }
        }
    }

    private static class Worker extends Member {
        Worker(String[] words) {
            super(words);
            config.put("share.acknowledgement.mode", "explicit");
        }

        @Override
        public void run() {
            try (var consumer = new KafkaShareConsumer<String, String>(config)) {
                consumer.subscribe(List.of(topic));
                while (!stopped) {
                    try {
                        work(consumer);
                    } catch (KafkaException error) {
                        event("error", List.of(error.toString()));
                    }
                }
            } catch (InterruptedException error) {
                throw new IllegalStateException(error);
            }
        }

        /** A record whose lock is renewed comes again with the next poll. */
        private void work(KafkaShareConsumer<String, String> consumer) throws InterruptedException {
            List<ConsumerRecord<String, String>> records = new ArrayList<>();
            consumer.poll(POLL).forEach(records::add);
            if (records.isEmpty()) {
                return;
            }
            event("got", records.stream().map(it -> it.offset() + ":" + it.deliveryCount().orElseThrow()).toList());
            consumer.metrics().forEach((name, metric) -> {
                if (name.name().equals("fetch-throttle-time-max") && (double) metric.metricValue() > 0) {
                    event("throttled", List.of(metric.metricValue().toString()));
                }
            });
            List<String> verdicts = new ArrayList<>();
            for (var record : records) {
                AcknowledgeType verdict = verdict(record);
                consumer.acknowledge(record, verdict);
                verdicts.add(record.offset() + ":" + verdict);
            }
            var results = consumer.commitSync().values();
            var errors = results.stream().flatMap(Optional::stream).map(String::valueOf).toList();
            event(errors.isEmpty() ? "confirmed" : "error", errors.isEmpty() ? verdicts : errors);
        }

        private AcknowledgeType verdict(ConsumerRecord<String, String> record) throws InterruptedException {
            String job = String.valueOf(record.value());
            if (job.equals("hold")) {
                resumed.await();
            }
            if (job.equals("renew") && !resumed.await(200, TimeUnit.MILLISECONDS)) {
                return AcknowledgeType.RENEW;
            }
            if (job.equals("release") || job.equals("retry") && record.deliveryCount().orElseThrow() == 1) {
                return AcknowledgeType.RELEASE;
            }
            return job.equals("reject") ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT;
        }
    }

    public static void main(String[] args) throws Exception {
        bootstrap = args[0];
        Map<String, Member> members = new HashMap<>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            if (words[0].equals("consume") || words[0].equals("work")) {
                members.put(words[1], words[0].equals("consume") ? new Reader(words) : new Worker(words));
                members.get(words[1]).start();
            } else {
                members.get(words[1]).resumed.countDown();
            }
            if (words[0].equals("leave")) {
                members.get(words[1]).stopped = true;
                members.remove(words[1]).join();
            }
            System.out.println("answer: ok");
        }
    }
}
