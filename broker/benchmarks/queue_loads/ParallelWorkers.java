// Confluent's Parallel Consumer with order by key. It takes the arguments and the commands of the Go program's
// benchmark.

import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class ParallelWorkers {
    static final AtomicLong waiting = new AtomicLong();
    // A job takes a permit, so the workers stop between the samples.
    static final Semaphore permits = new Semaphore(0);
    static int keys;
    static long jobMillis;

    public static void main(String[] args) throws Exception {
        var bootstrap = args[1];
        var topic = args[2];
        var workers = Integer.parseInt(args[3]);

        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            var words = lines.nextLine().split(" ");
            var answer = "";
            switch (words[0]) {
                case "shape" -> {
                    keys = Integer.parseInt(words[1]);
                    jobMillis = Long.parseLong(words[2].replace("ms", ""));
                }
                case "fill" -> fill(bootstrap, topic, Integer.parseInt(words[1]));
                case "join" -> join(bootstrap, topic, workers);
                case "work" -> answer = work(Double.parseDouble(words[1]), Long.parseLong(words[2]));
                default -> throw new IllegalArgumentException(words[0]);
            }
            System.out.println("done " + waiting.get() + " " + answer);
        }
    }

    static void fill(String bootstrap, String topic, int jobs) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "linger.ms", 5);
        var random = new Random();
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (var job = 0; job < jobs; job++) {
                producer.send(new ProducerRecord<>(topic, "key-" + random.nextInt(keys), "x".repeat(100)));
            }
        }
        waiting.addAndGet(jobs);
    }

    static void join(String bootstrap, String topic, int workers) throws InterruptedException {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", bootstrap, "group.id", topic,
            "enable.auto.commit", false, "auto.offset.reset", "earliest");
        var options = ParallelConsumerOptions.<String, String>builder()
            .consumer(new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer()))
            .ordering(ParallelConsumerOptions.ProcessingOrder.KEY)
            .maxConcurrency(workers)
            .build();

        var processor = ParallelStreamProcessor.createEosStreamProcessor(options);
        processor.subscribe(List.of(topic));
        processor.poll(job -> {
            permits.acquireUninterruptibly();
            try {
                Thread.sleep(jobMillis);
            } catch (InterruptedException stopped) {
                throw new IllegalStateException(stopped);
            }
            waiting.decrementAndGet();
        });

        while (permits.getQueueLength() < workers) {
            Thread.sleep(10);
        }
    }

    // Works for a time, or until only `reserve` jobs wait. Returns jobs, seconds and failures.
    static String work(double seconds, long reserve) throws InterruptedException {
        var before = waiting.get();
        var begin = System.nanoTime();
        permits.release((int) before);
        while (waiting.get() > reserve && System.nanoTime() - begin < seconds * 1e9) {
            Thread.sleep(5);
        }

        permits.drainPermits();
        return (before - waiting.get()) + " " + (System.nanoTime() - begin) / 1e9 + " 0";
    }
}
