// SPDX-License-Identifier: Apache-2.0
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListOffsetsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The Kafka client of peers.sh. It reads lines "COMMAND ADDRESS TOPIC [NAME=VALUE]..." and prints a JSON value for each.
 * A name with a dot is a setting of the producer, or of the topic for "create". All other settings have their defaults.
 * The clients of a topic stay connected until "close". Any error ends the program.
 */
public final class PeerBench {
    private static final Duration PATIENCE = Duration.ofSeconds(60);
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    private static final Map<String, AutoCloseable> CLIENTS = new HashMap<>();
    private static final Callback CHECK = (metadata, error) -> {
        if (error != null)
            fail(error);
    };

    private final String address;
    private final String topic;
    private final Map<String, String> arguments = new HashMap<>();
    private final Map<String, String> settings = new HashMap<>();

    private PeerBench(String[] words) {
        address = words[1];
        topic = words[2];
        for (int i = 3; i < words.length; i++) {
            String[] pair = words[i].split("=", 2);
            (pair[0].contains(".") ? settings : arguments).put(pair[0], pair[1]);
        }
    }

    private static void fail(Exception error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private static double now() {
        return System.nanoTime() / 1e9;
    }

    private static String rate(long messages, double start) {
        return "{\"messages\": " + messages + ", \"messages_per_second\": " + Math.round(messages / (now() - start)) + "}";
    }

    private double number(String name) {
        return Double.parseDouble(arguments.get(name));
    }

    private Map<String, Object> config(Map<String, String> more) {
        var config = new HashMap<String, Object>(more);
        config.put("bootstrap.servers", address);
        config.put("enable.metrics.push", false);
        return config;
    }

    @SuppressWarnings("unchecked")
    private <T extends AutoCloseable> T client(String role, Callable<T> create) throws Exception {
        String key = address + " " + topic + " " + role;
        if (!CLIENTS.containsKey(key))
            CLIENTS.put(key, create.call());
        return (T) CLIENTS.get(key);
    }

    private Admin admin() throws Exception {
        return client("admin", () -> Admin.create(config(Map.of())));
    }

    private KafkaProducer<byte[], byte[]> producer() throws Exception {
        return client("producer", () -> new KafkaProducer<>(config(settings), new ByteArraySerializer(), new ByteArraySerializer()));
    }

    private KafkaConsumer<byte[], byte[]> consumer() throws Exception {
        return client("consumer", () -> {
            var consumer = new KafkaConsumer<>(config(Map.of()), new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            consumer.seek(new TopicPartition(topic, 0), 0);
            return consumer;
        });
    }

    private KafkaShareConsumer<byte[], byte[]> member(int index) throws Exception {
        return client("member " + index, () -> {
            var member = new KafkaShareConsumer<>(config(Map.of("group.id", topic)), new ByteArrayDeserializer(),
                    new ByteArrayDeserializer());
            member.subscribe(List.of(topic));
            return member;
        });
    }

    private String create() throws Exception {
        var partitions = Optional.of((int) number("partitions"));
        admin().createTopics(List.of(new NewTopic(topic, partitions, Optional.empty()).configs(settings))).all().get();
        String port = leader();

        // Kafka names a leader before it has created the log. If a producer's first batch is rejected for that reason and
        // its second is accepted, the first is out of sequence from then on. So wait until every partition responds.
        var ends = new HashMap<TopicPartition, OffsetSpec>();
        for (int i = 0; i < partitions.get(); i++)
            ends.put(new TopicPartition(topic, i), OffsetSpec.latest());
        admin().listOffsets(ends, new ListOffsetsOptions().timeoutMs(180_000)).all().get();
        return port;
    }

    /** Waits until all replicas are in sync. Returns the port of the leader of partition 0. */
    private String leader() throws Exception {
        int replicas = address.split(",").length;

        for (double end = now() + 2 * PATIENCE.toSeconds(); now() < end; Thread.sleep(50))
            try {
                var partitions = admin().describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
                if (partitions.stream().allMatch(p -> p.leader() != null && p.leader().port() > 0 && p.isr().size() == replicas))
                    return Integer.toString(partitions.get(0).leader().port());
            } catch (ExecutionException error) {
                if (!(error.getCause() instanceof RetriableException))
                    throw error;
            }
        throw new IllegalStateException("The topic " + topic + " does not get " + replicas + " replicas in sync");
    }

    private String delete() throws Exception {
        admin().deleteTopics(List.of(topic)).all().get();
        return "null";
    }

    /**
     * Sends "count" messages, or for "seconds", and waits for all acknowledgements. With "spread", consecutive messages go to
     * different partitions, as if they had keys.
     */
    private String produce() throws Exception {
        var producer = producer();
        var value = new byte[(int) number("size")];
        int spread = arguments.containsKey("spread") ? (int) number("spread") : 0;
        double limit = arguments.containsKey("count") ? number("count") : Double.MAX_VALUE;
        double seconds = arguments.containsKey("count") ? Double.MAX_VALUE : number("seconds");
        double start = now();
        long count = 0;

        new Random(1).nextBytes(value);
        while (count < limit && now() - start < seconds)
            for (int i = 0; i < 100; i++, count++)
                producer.send(new ProducerRecord<>(topic, spread > 0 ? Integer.valueOf((int) (count % spread)) : null, null, value), CHECK);
        producer.flush();
        return rate(count, start);
    }

    /** Reads the first "count" messages over and over. The topic must have more, so that no fetch waits at its end. */
    private String consume() throws Exception {
        var consumer = consumer();
        var partition = new TopicPartition(topic, 0);
        double limit = number("count"), start = now(), end = start + number("seconds");
        long count = 0;

        while (now() < end) {
            int received = consumer.poll(PATIENCE).count();
            if (received == 0)
                throw new IllegalStateException("No message has arrived from " + topic);
            count += received;
            if (consumer.position(partition) >= limit)
                consumer.seek(partition, 0);
        }
        return rate(count, start);
    }

    /** Makes the share group that is named after the topic start at its first message. */
    private String earliest() throws Exception {
        var change = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
        admin().incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, topic), List.of(change))).all().get();
        return "null";
    }

    /** The "members" of a share group receive and acknowledge "count" messages, or for "seconds". The topic must have more. */
    private String share() throws Exception {
        var tasks = new ArrayList<Callable<Void>>();
        var count = new AtomicLong();
        double limit = number("count"), start = now(), end = start + number("seconds");

        for (int i = 0; i < number("members"); i++) {
            var member = member(i);
            tasks.add(() -> {
                while (count.get() < limit && now() < end)
                    for (var record : member.poll(Duration.ofMillis(10)))
                        if (record.deliveryCount().orElseThrow() == 1)
                            count.incrementAndGet();
                for (var error : member.commitSync(PATIENCE).values())
                    if (error.isPresent())
                        throw error.get();
                return null;
            });
        }
        for (var result : THREADS.invokeAll(tasks))
            result.get();
        if (count.get() == 0)
            throw new IllegalStateException("No message has arrived from " + topic);
        return rate(count.get(), start);
    }

    /** Sends at a fixed "rate". The latency of a message is the time from when it was due until it is received. */
    private String latency() throws Exception {
        var producer = producer();
        var consumer = consumer();
        var latencies = new long[(int) (number("rate") * number("seconds"))];
        long interval = (long) (1e9 / number("rate"));

        // The first message ends the fetch that was left waiting by the previous turn.
        producer.send(new ProducerRecord<>(topic, new byte[100])).get();
        if (consumer.poll(PATIENCE).count() != 1)
            throw new IllegalStateException("The first message has not arrived from " + topic);
        var receiver = THREADS.submit(() -> {
            for (int i = 0; i < latencies.length; ) {
                var records = consumer.poll(PATIENCE);
                if (records.isEmpty())
                    throw new IllegalStateException("Only " + i + " messages have arrived from " + topic);
                for (var record : records)
                    latencies[i++] = (System.nanoTime() - ByteBuffer.wrap(record.value()).getLong()) / 1000;
            }
        });
        double start = now();
        long due = System.nanoTime();
        for (int i = 0; i < latencies.length; i++, due += interval) {
            while (System.nanoTime() < due)
                LockSupport.parkNanos(due - System.nanoTime());
            producer.send(new ProducerRecord<>(topic, ByteBuffer.allocate(100).putLong(due).array()), CHECK);
        }
        receiver.get();
        Arrays.sort(latencies);
        return "{\"messages_per_second\": " + Math.round(latencies.length / (now() - start)) + ", \"p50_usec\": "
                + latencies[latencies.length / 2] + ", \"p99_usec\": " + latencies[latencies.length * 99 / 100] + "}";
    }

    /** Sends one message at a time, and kills the process "pid" halfway. Returns the longest wait for an acknowledgement. */
    private String pause() throws Exception {
        var record = new ProducerRecord<byte[], byte[]>(topic, new byte[100]);
        double longest = 0;

        for (int i = 0; i < 50; i++)
            producer().send(record).get();
        if (!ProcessHandle.of((long) number("pid")).orElseThrow().destroyForcibly())
            throw new IllegalStateException("Cannot kill the leader");
        for (int i = 0; i < 50; i++) {
            double start = now();
            producer().send(record).get();
            longest = Math.max(longest, now() - start);
        }
        return "{\"wait_usec\": " + Math.round(longest * 1e6) + "}";
    }

    /** Returns the time from "since", in microseconds since 1970, until a broker that is starting acknowledges a message. */
    private String first() throws Exception {
        String[] endpoint = address.split(":");

        for (double end = now() + 2 * PATIENCE.toSeconds(); ; Thread.sleep(2))
            try {
                new Socket(endpoint[0], Integer.parseInt(endpoint[1])).close();
                break;
            } catch (IOException error) {
                if (now() > end)
                    throw error;
            }
        producer().send(new ProducerRecord<>(topic, new byte[100])).get();
        return "{\"wait_usec\": " + (ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now()) - (long) number("since")) + "}";
    }

    private static String close() throws Exception {
        for (var client : CLIENTS.values())
            client.close();
        CLIENTS.clear();
        return "null";
    }

    private static String run(String[] words) throws Exception {
        if (words[0].equals("close"))
            return close();
        var command = new PeerBench(words);
        return switch (words[0]) {
            case "create" -> command.create();
            case "leader" -> command.leader();
            case "delete" -> command.delete();
            case "produce" -> command.produce();
            case "consume" -> command.consume();
            case "earliest" -> command.earliest();
            case "share" -> command.share();
            case "latency" -> command.latency();
            case "pause" -> command.pause();
            case "first" -> command.first();
            default -> throw new IllegalArgumentException("Unknown command: " + words[0]);
        };
    }

    public static void main(String[] args) {
        try (var input = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line; (line = input.readLine()) != null; )
                System.out.println(run(line.split(" ")));
        } catch (Exception error) {
            fail(error);
        }
        Runtime.getRuntime().halt(0);
    }
}
