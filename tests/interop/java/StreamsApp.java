// SPDX-License-Identifier: Apache-2.0
import java.time.Duration;
import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.state.Stores;

/** The Kafka Streams application of streams.bats. Each input value starts with its event time in seconds. */
public final class StreamsApp {
    private static final Duration HISTORY = Duration.ofHours(1);

    private static long seconds(Object value) {
        return Long.parseLong(value.toString().split(" ")[0]);
    }

    public static void main(String[] args) {
        var input = Consumed.<String, String>with((message, previous) -> 1000 * seconds(message.value()));
        var builder = new StreamsBuilder();
        var orders = builder.stream("orders", input);

        // Each order with the price that was valid at its time.
        var prices = builder.table("prices", input, Materialized.as(Stores.persistentVersionedKeyValueStore("prices", HISTORY)));
        orders.join(prices, (order, price) -> order + " " + price.split(" ")[1]).to("priced");

        // Each order with the payment that has its key and was made within a second.
        orders.join(builder.stream("payments", input), (order, payment) -> order + " " + payment,
            JoinWindows.ofTimeDifferenceAndGrace(Duration.ofSeconds(1), HISTORY)).to("paid");

        // The number of different orders in each window of 20 s. A bit set is not changed by a redelivery, as a count would be.
        orders.groupBy((key, order) -> "all")
            .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofSeconds(20), HISTORY))
            .aggregate(() -> 0, (key, order, bits) -> bits | 1 << seconds(order) % 20, Materialized.with(null, Serdes.Integer()))
            .toStream()
            .selectKey((window, bits) -> String.valueOf(window.window().start() / 1000))
            .mapValues((start, bits) -> start + " " + Integer.bitCount(bits))
            .to("windows");

        // A static member need not wait for the session of its previous run to expire.
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
            "bootstrap.servers", System.getenv("KAFKA"), "enable.metrics.push", false,
            "application.id", "shop", "group.instance.id", "one", "state.dir", args[0], "commit.interval.ms", 500,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class)));
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
