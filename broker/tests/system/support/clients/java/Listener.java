import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;

/**
 * Sends and receives with Spring Kafka: Listener BOOTSTRAP NAME
 *
 * Spring creates the topic NAME when the application starts. Two threads listen to it. The first attempt to handle the
 * record "bad" fails.
 */
@EnableKafka
@Configuration(proxyBeanMethods = false)
public class Listener {
    private static final BlockingQueue<String> lines = new LinkedBlockingQueue<>();
    private static boolean failed;

    private static Map<String, Object> config() {
        return Map.of("bootstrap.servers", System.getProperty("bootstrap"));
    }

    @Bean
    NewTopic topic() {
        return TopicBuilder.name(System.getProperty("name")).partitions(4).replicas(3).build();
    }

    @Bean
    KafkaAdmin admin() {
        return new KafkaAdmin(config());
    }

    @Bean
    KafkaTemplate<String, String> template() {
        return new KafkaTemplate<>(
                new DefaultKafkaProducerFactory<>(config(), new StringSerializer(), new StringSerializer()));
    }

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        Map<String, Object> config = new HashMap<>(config());
        config.put("auto.offset.reset", "earliest");
        config.put("heartbeat.interval.ms", "300");
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        factory.setConsumerFactory(
                new DefaultKafkaConsumerFactory<>(config, new StringDeserializer(), new StringDeserializer()));
        return factory;
    }

    @KafkaListener(topics = "${name}", groupId = "${name}", concurrency = "2")
    void read(String line) {
        if (line.equals("bad") && !failed) {
            failed = true;
            throw new IllegalStateException("the first attempt fails");
        }
        lines.add(line);
    }

    /** Runs the application. It sends these lines, and must receive them and nothing else. */
    @SuppressWarnings("unchecked")
    private static void play(List<String> sent, String law) throws Exception {
        try (var context = new AnnotationConfigApplicationContext(Listener.class)) {
            KafkaTemplate<String, String> template = context.getBean(KafkaTemplate.class);
            for (String line : sent) {
                template.send(System.getProperty("name"), line, line).get(30, TimeUnit.SECONDS);
            }
            for (int count = 0; count < sent.size(); count++) {
                String line = lines.poll(30, TimeUnit.SECONDS);
                if (!sent.contains(line)) {
                    throw new AssertionError("received " + line);
                }
            }
        }
        if (!lines.isEmpty()) {
            throw new AssertionError("received more: " + lines);
        }
        System.out.println(law);
    }

    public static void main(String[] args) throws Exception {
        System.setProperty("bootstrap", args[0]);
        System.setProperty("name", args[1]);
        play(List.of("one", "two", "bad", "three"), "repeats a record whose listener has failed");
        play(List.of("four", "five"), "continues after the last commit");
    }
}
