// SPDX-License-Identifier: Apache-2.0
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client for scenario.py. The arguments are the group protocol, the role and the name. */
public final class Client {
    public static void main(String[] args) {
        String name = args[2];
        var config = new HashMap<String, Object>(
            Map.of("bootstrap.servers", System.getenv("KAFKA"), "enable.metrics.push", false));

        if (args[1].equals("produce")) {
            try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
                new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line ->
                    producer.send(new ProducerRecord<>(name, line), (metadata, error) -> {
                        if (error != null) {
                            error.printStackTrace();
                            Runtime.getRuntime().halt(1);
                        }
                    }));
            }
            return;
        }

        config.putAll(Map.of("group.id", name, "group.protocol", args[0]));
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        while (true)
            for (var message : consumer.poll(Duration.ofSeconds(1)))
                System.out.println(message.value());
    }
}
