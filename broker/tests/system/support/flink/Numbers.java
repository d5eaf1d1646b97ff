import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;

import org.apache.flink.api.common.functions.FlatMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.Collector;

/**
 * Writes numbers exactly once, in a mini cluster: Numbers BOOTSTRAP TOPIC STRATEGY COUNT DIRECTORY [SETTING=VALUE ...]
 *
 * It is slow while DIRECTORY/slow exists. The settings are Flink's, and two that stop each task for good, one record
 * after an event of checkpoint N: "hold.snapshot=N" after its snapshot, and "hold.commit=N" after its commit.
 */
public class Numbers {
    /** It shares its thread with the sink, which cannot commit while this one holds. */
    private static class Gate implements FlatMapFunction<Long, String>, CheckpointedFunction, CheckpointListener {
        private final String slow;
        private final long holdAtSnapshot;
        private final long holdAtCommit;
        private long snapshot;
        private long commit;

        Gate(Path directory, Map<String, String> settings) {
            slow = directory.resolve("slow").toString();
            holdAtSnapshot = Long.parseLong(settings.getOrDefault("hold.snapshot", "" + Long.MAX_VALUE));
            holdAtCommit = Long.parseLong(settings.getOrDefault("hold.commit", "" + Long.MAX_VALUE));
        }

        @Override
        public void flatMap(Long number, Collector<String> out) {
            out.collect(number.toString());
            if (snapshot >= holdAtSnapshot || commit >= holdAtCommit) {
                System.out.println("holding at checkpoint " + snapshot);
                while (true) {
                    LockSupport.park();
                }
            }
            if (Files.exists(Path.of(slow))) {
                LockSupport.parkNanos(10_000_000);
            }
        }

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            snapshot = context.getCheckpointId();
        }

        @Override
        public void notifyCheckpointComplete(long checkpoint) {
            commit = checkpoint;
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {}
    }

    public static void main(String[] args) throws Exception {
        Path directory = Path.of(args[4]);
        Map<String, String> settings = new HashMap<>();
        settings.put("execution.checkpointing.interval", "500 ms");
        settings.put("execution.checkpointing.min-pause", "300 ms");
        settings.put("execution.checkpointing.dir", directory.resolve("checkpoints").toUri().toString());
        settings.put("execution.checkpointing.create-subdir", "false");
        // The end of the program shows each error that the client does not retry.
        settings.put("restart-strategy.type", "none");
        for (String name : "rest.address rest.bind-address jobmanager.bind-host taskmanager.bind-host".split(" ")) {
            settings.put(name, "127.0.0.1");
        }
        for (int at = 5; at < args.length; at++) {
            settings.put(args[at].split("=")[0], args[at].split("=")[1]);
        }

        var values = new SimpleStringSchema();
        KafkaSink<String> sink = KafkaSink.<String>builder()
                .setBootstrapServers(args[0])
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix(args[1])
                .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(args[2]))
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                        .setTopic(args[1])
                        .setKeySerializationSchema(values)
                        .setValueSerializationSchema(values)
                        .build())
                .build();
        var flink = StreamExecutionEnvironment.createLocalEnvironment(Configuration.fromMap(settings));
        flink.fromSequence(0, Long.parseLong(args[3]) - 1).flatMap(new Gate(directory, settings)).sinkTo(sink);
        try {
            flink.execute();
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }
}
