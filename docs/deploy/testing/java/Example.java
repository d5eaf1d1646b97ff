// Starts Flotilla with both Kafka containers of Testcontainers. Run it with:
//   mvn dependency:build-classpath -Dmdep.outputFile=classpath && java -cp @classpath Example.java

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.Network;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

public class Example {
    public static void main(String[] args) throws Exception {
        var image = DockerImageName.parse("flotilla:0.1.0-dev");

        try (var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"))) {
            kafka.start();
            writeAndRead(kafka.getBootstrapServers());
        }

        // Other containers in the network connect to kafka:19092.
        try (var network = Network.newNetwork();
                var kafka = new ConfluentKafkaContainer(image.asCompatibleSubstituteFor("confluentinc/cp-kafka"))) {
            kafka.withNetwork(network).withListener("kafka:19092").start();
            writeAndRead(kafka.getBootstrapServers());

            var read = kafka.execInContainer("flotilla", "consume", "orders", "--from-beginning", "-b", "kafka:19092");
            expectPaid(read.getStdout().strip());
        }
    }

    static void writeAndRead(String servers) throws Exception {
        Map<String, Object> config =
                Map.of("bootstrap.servers", servers, "group.id", "billing", "auto.offset.reset", "earliest");

        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "paid")).get();
        }

        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            expectPaid(consumer.poll(Duration.ofSeconds(30)).iterator().next().value());
        }
    }

    static void expectPaid(String value) {
        if (!value.equals("paid")) {
            throw new AssertionError("unexpected record: " + value);
        }
    }
}
