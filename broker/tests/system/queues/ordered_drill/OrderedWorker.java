// Usage: OrderedWorker NAME BOOTSTRAP QUEUE. A job is "KEY NUMBER SECONDS FAILURES".

import java.io.FileOutputStream;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class OrderedWorker {
    public static void main(String[] args) throws Exception {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", args[1], "group.id", args[2], "share.acknowledgement.mode", "explicit");
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(args[2]));
        var notes = new FileOutputStream("notes", true);

        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                var job = record.value().split(" ");
                var note = " " + args[0] + " " + job[0] + " " + job[1] + "\n";
                var isDone = record.deliveryCount().orElseThrow() > Integer.parseInt(job[3]);

                notes.write(("start" + note).getBytes());
                Thread.sleep((long) (1000 * Double.parseDouble(job[2])));
                notes.write(((isDone ? "done" : "failed") + note).getBytes());
                consumer.acknowledge(record, isDone ? AcknowledgeType.ACCEPT : AcknowledgeType.RELEASE);
            }
        }
    }
}
