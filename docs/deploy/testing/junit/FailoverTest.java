import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;

class FailoverTest {
    @Test
    void theProducerSurvivesItsLeader() throws Exception {
        var dev = new ProcessBuilder("flotilla", "dev", "--ephemeral", "--topic", "orders:1").start();
        try (var output = dev.inputReader()) {
            var cluster = new ObjectMapper().readTree(output.readLine());
            var config = Map.<String, Object>of("bootstrap.servers", cluster.get("kafka").asText());

            try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
                var leader = producer.partitionsFor("orders").get(0).leader().idString();
                producer.send(new ProducerRecord<>("orders", "placed"));

                var kill = new ProcessBuilder("flotilla", "dev", "kill", leader, "--http", cluster.get("control").asText());
                assertEquals(0, kill.start().waitFor());
                assertEquals(1, producer.send(new ProducerRecord<>("orders", "paid")).get().offset());
            }
        }
    }
}
