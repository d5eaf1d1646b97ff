import java.io.FileReader;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.AuthenticationException;
import org.apache.kafka.common.errors.AuthorizationException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Usage: Probe PROPERTIES...
 *
 * <p>Tries the operations of probe.py as each client. Prints a line for each: the operation, a colon, and the outcome.
 */
public class Probe {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            var client = new Properties();
            client.load(new FileReader(file));

            try (var admin = Admin.create(client)) {
                for (var operation : operations(client, admin).entrySet()) {
                    String outcome = outcome(operation.getValue());
                    System.out.println(operation.getKey() + ":" + outcome);
                    if (outcome.equals("refused")) {
                        break;
                    }
                }
            }
        }
    }

    static Map<String, Callable<?>> operations(Properties client, Admin admin) {
        var orders = new ConfigResource(ConfigResource.Type.TOPIC, "orders");
        var created = List.of(new NewTopic("shop-new", 1, (short) 1));

        var all = new LinkedHashMap<String, Callable<?>>();
        all.put("connect", () -> admin.listTopics().names().get());
        all.put("write orders", () -> write(client, "orders"));
        all.put("write public", () -> write(client, "public"));
        all.put("read as shop", () -> read(client, "shop-readers"));
        all.put("read as other", () -> read(client, "other"));
        all.put("transact", () -> transact(client));
        all.put("describe configs", () -> admin.describeConfigs(List.of(orders)).all().get());
        all.put("create", () -> admin.createTopics(created, new CreateTopicsOptions().validateOnly(true)).all().get());
        all.put("list ACLs", () -> admin.describeAcls(AclBindingFilter.ANY).values().get());
        return all;
    }

    static String outcome(Callable<?> operation) throws Exception {
        try {
            operation.call();
            return "allowed";
        } catch (ExecutionException | RuntimeException error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (cause instanceof AuthorizationException) {
                    return "denied";
                }
                if (cause instanceof AuthenticationException) {
                    return "refused";
                }
            }
            throw error;
        }
    }

    static Object write(Properties client, String topic) throws Exception {
        try (var producer = new KafkaProducer<>(client, new StringSerializer(), new StringSerializer())) {
            return producer.send(new ProducerRecord<>(topic, "paid")).get();
        }
    }

    static Object read(Properties client, String group) {
        var settings = with(with(client, "group.id", group), "auto.offset.reset", "earliest");
        settings.put("enable.auto.commit", "false");

        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            return consumer.poll(Duration.ofSeconds(90)).iterator().next();
        }
    }

    static Object transact(Properties client) {
        var settings = with(client, "transactional.id", "shop-1");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            return null;
        }
    }

    static Properties with(Properties client, String key, String value) {
        var settings = (Properties) client.clone();
        settings.put(key, value);
        return settings;
    }
}
