// SPDX-License-Identifier: Apache-2.0
import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;

/** The exactly-once application of streams.bats. For each input "KEY NUMBER" it writes the key and its sum so far. */
public final class StreamsSums {
    private static String add(String a, String b) {
        return a.split(" ")[0] + " " + (Long.parseLong(a.split(" ")[1]) + Long.parseLong(b.split(" ")[1]));
    }

    public static void main(String[] args) {
        var builder = new StreamsBuilder();
        // groupBy() adds a repartition topic, so the application also reads the results of its own transactions.
        builder.<String, String>stream("numbers").groupBy((key, line) -> key).reduce(StreamsSums::add).toStream().to("sums");

        // Without a cache, every input has a result.
        new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
            "bootstrap.servers", System.getenv("KAFKA"), "enable.metrics.push", false,
            "application.id", "sums", "group.instance.id", "one", "state.dir", args[0],
            "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", 0,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class))).start();
    }
}
