import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Commits transactions of 10 records of 1 KiB over 3 partitions, with Apache Kafka's own client and its defaults.
 *
 * <p>Each line of the input is a command: BOOTSTRAP TOPIC SECONDS PRODUCERS. Each producer has a thread, and is kept for
 * the next command. The answer is a line "done COMMITS SECONDS P99", with the p99 of commitTransaction in seconds.
 */
public class Commits {
    private static final int RECORDS = 10;
    private static final int PARTITIONS = 3;
    private static final byte[] VALUE = new byte[1024];
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    private static final Map<String, KafkaProducer<byte[], byte[]>> PRODUCERS = new ConcurrentHashMap<>();

    private final String bootstrap;
    private final String topic;
    private final double seconds;
    private final int producers;
    private final Queue<Double> latencies = new ConcurrentLinkedQueue<>();

    private Commits(List<String> words) {
        bootstrap = words.get(0);
        topic = words.get(1);
        seconds = Double.parseDouble(words.get(2));
        producers = Integer.parseInt(words.get(3));
    }

    public static void main(String[] args) {
        try (var input = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                Commits run = new Commits(List.of(line.split(" ")));
                double lasted = run.commit();
                List<Double> sorted = run.latencies.stream().sorted().toList();
                System.out.println("done " + sorted.size() + " " + lasted + " " + sorted.get(sorted.size() * 99 / 100));
            }
        } catch (Exception error) {
            error.printStackTrace();
        }
        System.exit(1);
    }

    /** Returns the seconds that the commits took. */
    private double commit() throws Exception {
        List<KafkaProducer<byte[], byte[]>> clients = new ArrayList<>();
        for (int number = 0; number < producers; number++) {
            clients.add(producer("producer-" + number));
        }

        long begin = System.nanoTime();
        List<Future<?>> loops = new ArrayList<>();
        for (var producer : clients) {
            loops.add(THREADS.submit(() -> {
                do {
                    send(producer);
                    long sent = System.nanoTime();
                    producer.commitTransaction();
                    latencies.add(since(sent));
                } while (since(begin) < seconds);
            }));
        }

        for (Future<?> loop : loops) {
            loop.get();
        }
        return since(begin);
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
            Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "transactional.id", id);
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            producer.initTransactions();
            return producer;
        });
    }

    private static double since(long moment) {
        return (System.nanoTime() - moment) / 1e9;
    }
}
