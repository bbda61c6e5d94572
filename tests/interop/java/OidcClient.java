// SPDX-License-Identifier: Apache-2.0
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** OidcClient SECONDS: as the provider's client "java", holds a message of "jobs" that long while it writes to "ticks". */
public final class OidcClient {
    public static void main(String[] args) throws Exception {
        var url = System.getenv("ISSUER") + "/token";
        var module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLogin";
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", System.getenv("KAFKA"), "enable.metrics.push", false,
            "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "OAUTHBEARER",
            "sasl.jaas.config", module + "Module required;", "sasl.login.callback.handler.class", module + "CallbackHandler",
            "sasl.oauthbearer.token.endpoint.url", url, "sasl.oauthbearer.client.credentials.client.id", "java",
            "sasl.oauthbearer.client.credentials.client.secret", "secret-of-java"));
        // The defaults are meant for tokens that last minutes.
        config.putAll(Map.of("sasl.login.refresh.min.period.seconds", "0", "sasl.login.refresh.buffer.seconds", "0",
            "sasl.login.refresh.window.factor", "0.5", "group.id", "workers", "share.acknowledgement.mode", "explicit"));

        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("jobs"));
            var messages = consumer.poll(Duration.ZERO);
            while (messages.isEmpty())
                messages = consumer.poll(Duration.ofMillis(200));
            for (int i = 1; i <= 5 * Integer.parseInt(args[0]); i++) {
                producer.send(new ProducerRecord<>("ticks", "java " + i)).get();
                Thread.sleep(200);
            }
            messages.forEach(message -> consumer.acknowledge(message, AcknowledgeType.ACCEPT));
            for (var error : consumer.commitSync().values())
                if (error.isPresent())
                    throw error.get();
        }
    }
}
