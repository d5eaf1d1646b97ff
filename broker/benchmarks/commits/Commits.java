import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The commands of README.md with Apache Kafka's own client. */
public class Commits {
    private static final int RECORDS = 10;
    private static final int PARTITIONS = 3;
    private static final byte[] VALUE = new byte[1024];
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    private static final Map<String, KafkaProducer<byte[], byte[]>> PRODUCERS = new ConcurrentHashMap<>();

    private final String bootstrap;
    private final String topic;
    private final double seconds;
    private final AtomicInteger commits = new AtomicInteger();
    private long begin;
    private double lasted;

    private Commits(List<String> words) {
        bootstrap = words.get(1);
        topic = words.get(2);
        seconds = Double.parseDouble(words.get(3));
    }

    public static void main(String[] args) {
        try (var input = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                List<String> words = List.of(line.split(" "));
                List<String> ids = words.subList(4, words.size());
                Commits run = new Commits(words);
                List<Double> times = words.get(0).equals("deliver") ? run.deliver(ids.get(0)) : run.commit(ids);
                String listed = times.stream().map(String::valueOf).collect(Collectors.joining(" "));
                System.out.println("done " + run.commits + " " + run.lasted + " " + listed);
            }
        } catch (Exception error) {
            error.printStackTrace();
        }
        System.exit(1);
    }

    private List<Double> commit(List<String> ids) throws Exception {
        List<Callable<Double>> loops = new ArrayList<>();
        for (String id : ids) {
            var producer = producer(id);
            loops.add(() -> {
                do {
                    send(producer);
                    producer.commitTransaction();
                    commits.incrementAndGet();
                } while (since(begin) < seconds);
                return since(begin);
            });
        }
        begin = System.nanoTime();
        List<Double> times = new ArrayList<>();
        for (Future<Double> loop : THREADS.invokeAll(loops)) {
            times.add(loop.get());
        }
        lasted = since(begin);
        return times;
    }

    private List<Double> deliver(String id) throws Exception {
        var producer = producer(id);
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var partitions = IntStream.range(0, PARTITIONS).mapToObj(it -> new TopicPartition(topic, it)).toList();
            consumer.assign(partitions);
            partitions.forEach(consumer::position);
            // The last transaction of an earlier run may become stable only now.
            long started = System.currentTimeMillis();
            Semaphore arrived = new Semaphore(0);
            Future<?> reader = THREADS.submit(() -> {
                try {
                    while (true) {
                        for (var record : consumer.poll(Duration.ofMinutes(1))) {
                            arrived.release(record.timestamp() >= started ? 1 : 0);
                        }
                    }
                } catch (WakeupException enough) {
                    // The run has ended.
                }
            });
            List<Double> times = new ArrayList<>();
            begin = System.nanoTime();
            do {
                send(producer);
                long called = System.nanoTime();
                // In another thread, because the records may arrive before the answer.
                Future<Double> delivered = THREADS.submit(() -> {
                    arrived.acquire(RECORDS);
                    return since(called);
                });
                producer.commitTransaction();
                times.add(delivered.get());
                commits.incrementAndGet();
            } while (since(begin) < seconds);
            lasted = since(begin);
            consumer.wakeup();
            reader.get();
            return times;
        }
    }

    private void send(KafkaProducer<byte[], byte[]> producer) {
        producer.beginTransaction();
        for (int number = 0; number < RECORDS; number++) {
            producer.send(new ProducerRecord<>(topic, number % PARTITIONS, null, VALUE));
        }
        // Without this, the client's sender can miss the new batches on a busy machine, and send EndTxn before them.
        // That fails with INVALID_TXN_STATE, in Apache Kafka too.
        producer.flush();
    }

    private KafkaProducer<byte[], byte[]> producer(String id) {
        return PRODUCERS.computeIfAbsent(bootstrap + " " + id, key -> {
            Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "transactional.id", id));
            if (id.startsWith("eager")) {
                config.putAll(Map.of("retry.backoff.ms", 20, "retry.backoff.max.ms", 100));
                config.putAll(Map.of("reconnect.backoff.ms", 20, "reconnect.backoff.max.ms", 100));
            }
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            producer.initTransactions();
            return producer;
        });
    }

    private static double since(long moment) {
        return (System.nanoTime() - moment) / 1e9;
    }
}
