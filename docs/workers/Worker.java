// A worker for a Flotilla queue. Usage: java -cp 'libs/*' Worker.java QUEUE

import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Worker {
    // Replace this with your work.
    static Void process(String job) throws Exception {
        Thread.sleep((long) (1000 * Double.parseDouble(job)));
        System.out.println("done: " + job);
        return null;
    }

    static volatile boolean stopping;

    public static void main(String[] args) throws Exception {
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> { stopping = true; closed.join(); }));

        Map<String, Object> config = Map.of(
            "bootstrap.servers", System.getenv().getOrDefault("FLOTILLA_BOOTSTRAP", "127.0.0.1:9092"),
            "group.id", args[0],
            "share.acknowledgement.mode", "explicit",
            // One job at a time, also in a share group without share.fetch.max.records.
            "share.acquire.mode", "record_limit",
            "max.poll.records", 1);
        var executor = Executors.newSingleThreadExecutor();
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[0]));
            work(consumer, executor);
        } finally {
            executor.shutdownNow();
            closed.complete(null);
        }
    }

    static void work(ShareConsumer<String, String> consumer, ExecutorService executor) throws InterruptedException {
        Future<Void> running = CompletableFuture.completedFuture(null);
        String current = null;
        while (!stopping || current != null) {
            for (var job : consumer.poll(Duration.ofSeconds(1))) {
                // After a renewal, poll returns the same delivery again.
                var delivery = job.partition() + "/" + job.offset() + "/" + job.deliveryCount();
                if (!delivery.equals(current)) {
                    running.cancel(true);
                    running = executor.submit(() -> process(job.value()));
                }
                var ack = await(running, consumer.acquisitionLockTimeoutMs().orElse(15_000) / 3);
                consumer.acknowledge(job, ack);
                current = ack == AcknowledgeType.RENEW ? delivery : null;
            }
            for (var failure : consumer.commitSync().values()) {
                if (failure.isPresent()) {
                    System.err.println("the job may run again: " + failure.get());
                    current = null;
                }
            }
        }
    }

    static AcknowledgeType await(Future<Void> running, long millis) throws InterruptedException {
        try {
            running.get(millis, TimeUnit.MILLISECONDS);
            return AcknowledgeType.ACCEPT;
        } catch (TimeoutException stillRunning) {
            return AcknowledgeType.RENEW;
        } catch (ExecutionException failure) {
            System.err.println("failed: " + failure.getCause());
            return AcknowledgeType.RELEASE;
        }
    }
}
