// SPDX-License-Identifier: Apache-2.0
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Map;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.messaging.handler.annotation.Payload;

/** Spring for Apache Kafka for scenario.py: a KafkaTemplate, and a listener with two consumers. */
@EnableKafka
public class SpringClient {
    private static final Map<String, Object> CONFIG =
        Map.of("bootstrap.servers", System.getenv("KAFKA"), "enable.metrics.push", false);

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        factory.setConsumerFactory(
            new DefaultKafkaConsumerFactory<>(CONFIG, StringDeserializer::new, StringDeserializer::new));
        return factory;
    }

    @KafkaListener(topics = "${name}", groupId = "${name}", concurrency = "2")
    void listen(@Payload(required = false) String value) {
        System.out.println(value);
    }

    public static void main(String[] args) {
        if (args[0].equals("consume")) {
            System.setProperty("name", args[1]);
            new AnnotationConfigApplicationContext(SpringClient.class).registerShutdownHook();
            return;
        }

        var factory = new DefaultKafkaProducerFactory<>(CONFIG, new StringSerializer(), new StringSerializer());
        var template = new KafkaTemplate<>(factory);
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line ->
            template.send(args[1], line).exceptionally(error -> {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
                return null;
            }));
        template.flush();
        factory.destroy();
    }
}
