// SPDX-License-Identifier: Apache-2.0
// The Java client for scenario.py.
import java.io.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Client {
    public static void main(String[] args) throws IOException {
        String name = args[1];
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", System.getenv("KAFKA")));

        if (args[0].equals("produce")) {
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

        config.put("group.id", name);
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        while (true)
            for (var message : consumer.poll(Duration.ofSeconds(1)))
                System.out.println(message.value());
    }
}
