import java.util.Map;
import java.util.StringJoiner;
import java.util.concurrent.CountDownLatch;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.support.TopicPartitionOffset;

/** Prints ranges of records, as ../README.md describes, with a listener container of Spring Kafka. */
public class SpringRanges {
    public static void main(String[] args) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "fetch.max.wait.ms", "100");
        var consumers = new DefaultKafkaConsumerFactory<>(config, new StringDeserializer(), new StringDeserializer());
        for (int at = 2; at < args.length; at += 3) {
            long end = Long.parseLong(args[at + 2]);
            CountDownLatch ended = new CountDownLatch(1);
            var properties = new ContainerProperties(new TopicPartitionOffset(args[at], 0, Long.valueOf(args[at + 1])));
            properties.setAckMode(ContainerProperties.AckMode.MANUAL);
            properties.setMessageListener((MessageListener<String, String>) record -> {
                print(record);
                if (record.offset() + 1 >= end) {
                    ended.countDown();
                }
            });
            var container = new KafkaMessageListenerContainer<>(consumers, properties);
            container.start();
            ended.await();
            container.stop();
        }
    }

    private static void print(ConsumerRecord<String, String> record) {
        StringJoiner headers = new StringJoiner(",");
        record.headers().forEach(header -> headers.add(header.key() + "=" + new String(header.value())));
        String value = record.value() == null ? "NULL" : record.value();
        String place = record.topic() + " " + record.offset() + " " + record.timestamp();
        System.out.println(place + " " + record.key() + " " + value + " " + headers);
    }
}
