// SPDX-License-Identifier: Apache-2.0
import java.io.BufferedInputStream;
import java.io.BufferedReader;
import java.io.DataInputStream;
import java.io.InputStreamReader;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.LongPredicate;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.zip.CRC32C;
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
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * The Kafka client of peers.sh. It reads lines "COMMAND ADDRESS TOPIC [NAME=VALUE]..." and prints a line for each, which is
 * usually a rate per second or a time in milliseconds. A name with a dot is a setting of the command's producer, consumer, topic
 * or group. The kernel sizes the socket buffers, unless the line has "buffers=default". The clients of a topic stay connected until
 * "close". Any error ends the program.
 */
public final class PeerBench {
    private static final Duration PATIENCE = Duration.ofSeconds(60);
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    private static final Map<String, AutoCloseable> CLIENTS = new HashMap<>();
    private static final Callback CHECK = (metadata, error) -> {
        if (error != null)
            fail(error);
    };

    // Keyed traffic. A default producer that sends 1,250 messages per second collects seven in its linger time of 5 ms.
    private static final int KEYED_PRODUCERS = 8;
    private static final int KEYED_VALUE_BYTES = 500;
    private static final int KEYED_PER_REQUEST = 7;
    private static final int SCATTER_REQUESTS = 32;

    // The state of the thread that "watch" starts and "pause" ends.
    private static final Semaphore ACKNOWLEDGED = new Semaphore(0);
    private static final AtomicLong LONGEST_NANOS = new AtomicLong();
    private static volatile boolean isWatching;
    private static Future<?> watcher;

    // Gets a permit for each message that the application of "aggregate" has counted.
    private static final Semaphore AGGREGATED = new Semaphore(0);

    private interface Task {
        void run(int index) throws Exception;
    }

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
        return Long.toString(Math.round(messages / (now() - start)));
    }

    private static String milliseconds(double seconds) {
        return Double.toString(Math.round(seconds * 1e6) / 1e3);
    }

    private double number(String name) {
        return Double.parseDouble(arguments.get(name));
    }

    private int integer(String name, int otherwise) {
        return arguments.containsKey(name) ? (int) number(name) : otherwise;
    }

    private static void inParallel(int count, Task task) throws Exception {
        var tasks = IntStream.range(0, count).<Callable<Void>>mapToObj(i -> () -> {
            task.run(i);
            return null;
        });
        for (var result : THREADS.invokeAll(tasks.toList()))
            result.get();
    }

    private void checkDeadline(double end) {
        if (now() > end)
            throw new IllegalStateException("The messages of " + topic + " do not arrive");
    }

    /** With "topics", a command applies to that many: TOPIC, TOPIC-1 and so on. */
    private List<String> topics() {
        return IntStream.range(0, integer("topics", 1))
                .mapToObj(i -> i == 0 ? topic : topic + "-" + i).toList();
    }

    private List<TopicPartition> partitions(int count) {
        return topics().stream().flatMap(name -> IntStream.range(0, count).mapToObj(i -> new TopicPartition(name, i))).toList();
    }

    private Map<String, Object> config(Map<String, String> more) {
        var config = new HashMap<String, Object>(more);
        config.put("bootstrap.servers", address);
        config.put("enable.metrics.push", false);
        if (!"default".equals(arguments.get("buffers"))) {
            config.put("send.buffer.bytes", -1);
            config.put("receive.buffer.bytes", -1);
        }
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
        return producer(0);
    }

    private KafkaProducer<byte[], byte[]> producer(int index) throws Exception {
        return client("producer " + index,
                () -> new KafkaProducer<>(config(settings), new ByteArraySerializer(), new ByteArraySerializer()));
    }

    /** Returns the "producers", which already know the topic's partitions. */
    private List<KafkaProducer<byte[], byte[]>> producers(int otherwise) throws Exception {
        var producers = new ArrayList<KafkaProducer<byte[], byte[]>>();

        for (int i = 0; i < integer("producers", otherwise); i++)
            producers.add(producer(i));
        inParallel(producers.size(), i -> producers.get(i).partitionsFor(topic));
        return producers;
    }

    private KafkaProducer<byte[], byte[]> transactionalProducer(int index) throws Exception {
        return client("transactional " + index, () -> {
            var config = config(settings);
            config.put("transactional.id", topic + "-" + index);
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            producer.initTransactions();
            return producer;
        });
    }

    private KafkaConsumer<byte[], byte[]> consumer() throws Exception {
        return client("consumer", () -> {
            var consumer = new KafkaConsumer<>(config(settings), new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            consumer.seek(new TopicPartition(topic, 0), 0);
            return consumer;
        });
    }

    private KafkaShareConsumer<byte[], byte[]> member(int index) throws Exception {
        return client("member " + index, () -> newMember(topic));
    }

    private KafkaShareConsumer<byte[], byte[]> newMember(String group) {
        var config = config(settings);
        config.put("group.id", group);
        var member = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        member.subscribe(List.of(topic));
        return member;
    }

    /** Returns the only member of a consumer group. */
    private KafkaConsumer<byte[], byte[]> subscriber(int index) throws Exception {
        return client("subscriber " + index, () -> {
            var config = config(settings);
            config.put("group.id", topic + "-" + index);
            var subscriber = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            subscriber.subscribe(List.of(topic));
            return subscriber;
        });
    }

    private String create() throws Exception {
        var partitions = Optional.of((int) number("partitions"));
        admin().createTopics(topics().stream().map(name -> new NewTopic(name, partitions, Optional.empty()).configs(settings)).toList())
                .all().get();
        String port = leader();

        // Kafka names a leader before it has created the log. If a producer's first batch is rejected for that reason and
        // its second is accepted, the first is out of sequence from then on. So wait until every partition responds.
        size(partitions.get());
        return port;
    }

    private long size(int partitions) throws Exception {
        return sumOfOffsets(partitions, OffsetSpec.latest());
    }

    private long sumOfOffsets(int partitions, OffsetSpec where) throws Exception {
        var ends = partitions(partitions).stream().collect(Collectors.toMap(partition -> partition, partition -> where));
        return admin().listOffsets(ends, new ListOffsetsOptions().timeoutMs(180_000)).all().get().values().stream()
                .mapToLong(end -> end.offset()).sum();
    }

    /** Waits until the topic exists and has at least "count" messages. Returns their number. */
    private String reach() throws Exception {
        leader();
        int partitions = admin().describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().size();

        for (double end = now() + 2 * PATIENCE.toSeconds(); now() < end; Thread.sleep(20)) {
            long size = size(partitions);
            if (size >= number("count"))
                return Long.toString(size);
        }
        throw new IllegalStateException("The topic " + topic + " does not get its messages");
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
     * different partitions, as if they had keys. Several "producers" take turns at sending a hundred messages.
     */
    private String produce() throws Exception {
        var producers = producers(1);
        var value = new byte[(int) number("size")];
        int spread = arguments.containsKey("spread") ? (int) number("spread") : 0;
        double limit = arguments.containsKey("count") ? number("count") : Double.MAX_VALUE;
        double seconds = arguments.containsKey("count") ? Double.MAX_VALUE : number("seconds");
        double start = now();
        long count = 0;

        new Random(1).nextBytes(value);
        while (count < limit && now() - start < seconds) {
            var producer = producers.get((int) (count / 100 % producers.size()));
            for (int i = 0; i < 100; i++, count++)
                producer.send(new ProducerRecord<>(topic, spread > 0 ? Integer.valueOf((int) (count % spread)) : null, null, value), CHECK);
        }
        producers.forEach(KafkaProducer::flush);
        return rate(count, start);
    }

    /**
     * The "producers" send "count" messages in all, each from its own thread. The messages have one of that many "keys", or none.
     * Their values are hexadecimal digits, which compress to about half. Returns the seconds.
     */
    private String flood() throws Exception {
        var producers = producers(1);
        int size = integer("size", KEYED_VALUE_BYTES), keys = integer("keys", 0);
        var values = new byte[Math.max(1, (128 << 10) / size)][];

        for (int i = 0; i < values.length; i++) {
            var bytes = new byte[size / 2];
            new Random(i).nextBytes(bytes);
            values[i] = HexFormat.of().formatHex(bytes).getBytes();
        }
        int count = (int) number("count");
        double start = now();
        inParallel(producers.size(), index -> {
            var producer = producers.get(index);
            var random = new Random();
            for (int i = index, n = 0; i < count; i += producers.size(), n++)
                producer.send(new ProducerRecord<>(topic, keys > 0 ? randomKey(random, keys) : null, values[n % values.length]), CHECK);
            producer.flush();
        });
        return Double.toString(now() - start);
    }

    /** Each of the "producers" waits for one keyed message at a time, for "seconds". Returns their number, and the seconds. */
    private String await() throws Exception {
        var producers = producers(1);
        var value = new byte[KEYED_VALUE_BYTES];
        var count = new AtomicLong();
        double start = now(), end = start + number("seconds");

        inParallel(producers.size(), i -> {
            for (var random = new Random(); now() < end; count.incrementAndGet())
                producers.get(i).send(new ProducerRecord<>(topic, randomKey(random), value)).get();
        });
        return count + " " + (now() - start);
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

    private String configure(String group, Map<String, String> settings) throws Exception {
        var changes = settings.entrySet().stream()
                .map(setting -> new AlterConfigOp(new ConfigEntry(setting.getKey(), setting.getValue()), AlterConfigOp.OpType.SET));
        admin().incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), changes.toList())).all().get();
        return "null";
    }

    /**
     * The "members" of a share group receive and acknowledge "count" messages, or for "seconds". The topic must have more.
     * Returns the rate and the number of messages.
     */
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
        return rate(count.get(), start) + " " + count.get();
    }

    /**
     * The "members" of a new share group work off the topic's "count" messages. The time begins when each has received some,
     * because joining takes a heartbeat interval. Returns the rate.
     */
    private String workOff() throws Exception {
        String group = topic + "-" + System.nanoTime();
        int members = (int) number("members");
        long count = (long) number("count");
        double deadline = now() + 2 * PATIENCE.toSeconds();
        AtomicLong received = new AtomicLong(), early = new AtomicLong(), start = new AtomicLong(), end = new AtomicLong();
        var joined = new CyclicBarrier(members, () -> {
            early.set(received.get());
            start.set(System.nanoTime());
        });

        configure(group, Map.of("share.auto.offset.reset", "earliest"));
        inParallel(members, i -> {
            try (var member = newMember(group)) {
                for (boolean hasJoined = false; end.get() == 0; checkDeadline(deadline)) {
                    var records = member.poll(Duration.ofMillis(50));
                    for (var record : records)
                        if (record.deliveryCount().orElseThrow() == 1 && received.incrementAndGet() == count)
                            end.set(System.nanoTime());
                    if (!hasJoined && !records.isEmpty()) {
                        joined.await(PATIENCE.toSeconds(), TimeUnit.SECONDS);
                        hasJoined = true;
                    }
                }
            }
        });
        return Long.toString(Math.round((count - early.get()) * 1e9 / (end.get() - start.get())));
    }

    /**
     * Sends as "flood" does, while Kafka Streams repartitions the messages and counts them by key. Its state is in the "directory".
     * Returns the rate until all are counted.
     */
    private String aggregate() throws Exception {
        client("streams", () -> {
            var builder = new StreamsBuilder();
            builder.stream(topic, Consumed.with(Serdes.String(), Serdes.ByteArray()))
                    .groupBy((key, value) -> key + "'", Grouped.with(Serdes.String(), Serdes.ByteArray()))
                    .aggregate(() -> 0L, (key, value, count) -> {
                        AGGREGATED.release();
                        return count + 1;
                    }, Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts")).withValueSerde(Serdes.Long()));

            var config = config(Map.of("application.id", "count-" + topic, "processing.guarantee", "exactly_once_v2"));
            config.put("state.dir", Files.createTempDirectory(Path.of(arguments.get("directory")), "streams").toString());
            var streams = new KafkaStreams(builder.build(), new StreamsConfig(config));
            streams.start();
            return streams;
        });
        int count = (int) number("count");
        double start = now();

        flood();
        if (!AGGREGATED.tryAcquire(count, 2 * PATIENCE.toSeconds(), TimeUnit.SECONDS))
            throw new IllegalStateException("Only " + AGGREGATED.availablePermits() + " messages of " + topic + " were counted");
        return rate(count, start);
    }

    /** Creates "count" topics of three partitions, ten in a request, and deletes them. Returns the milliseconds of each per topic. */
    private String churn() throws Exception {
        String prefix = topic + "-" + System.nanoTime() + "-";
        var requests = IntStream.range(0, (int) number("count")).boxed()
                .collect(Collectors.groupingBy(i -> i / 10, Collectors.mapping(i -> prefix + i, Collectors.toList()))).values();
        var admin = admin();
        double start = now();

        for (var names : requests)
            admin.createTopics(names.stream().map(name -> new NewTopic(name, Optional.of(3), Optional.empty())).toList()).all().get();
        double created = now();
        for (var names : requests)
            admin.deleteTopics(names).all().get();
        return milliseconds((created - start) / number("count")) + " " + milliseconds((now() - created) / number("count"));
    }

    /** Each of the "producers" commits one message at a time to a partition of its own, for "seconds". */
    private String commit() throws Exception {
        var producers = new ArrayList<KafkaProducer<byte[], byte[]>>();
        var tasks = new ArrayList<Callable<Void>>();
        var count = new AtomicLong();

        for (int i = 0; i < number("producers"); i++)
            producers.add(transactionalProducer(i));
        double start = now(), end = start + number("seconds");
        for (var producer : producers) {
            var record = new ProducerRecord<byte[], byte[]>(topic, tasks.size(), null, new byte[100]);
            tasks.add(() -> {
                for (; now() < end; count.incrementAndGet()) {
                    producer.beginTransaction();
                    producer.send(record, CHECK);
                    producer.commitTransaction();
                }
                return null;
            });
        }
        for (var result : THREADS.invokeAll(tasks))
            result.get();
        return rate(count.get(), start);
    }

    /** Sends at a fixed "rate". Returns the median and the p99 of the time from when a message was due until it is received. */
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
        long due = System.nanoTime();
        for (int i = 0; i < latencies.length; i++, due += interval) {
            while (System.nanoTime() < due)
                LockSupport.parkNanos(due - System.nanoTime());
            producer.send(new ProducerRecord<>(topic, ByteBuffer.allocate(100).putLong(due).array()), CHECK);
        }
        receiver.get();
        return percentiles(latencies);
    }

    private static String percentiles(long[] latencies) {
        Arrays.sort(latencies);
        return latencies[latencies.length / 2] / 1e3 + " " + latencies[latencies.length * 99 / 100] / 1e3;
    }

    private static byte[] randomKey(Random random) {
        return randomKey(random, 1_000_000);
    }

    private static byte[] randomKey(Random random, int keys) {
        return Integer.toString(1_000_000_000 + random.nextInt(keys)).getBytes();
    }

    /** Sends keyed messages at a fixed "rate" while the condition holds for their number. Each has the time when it was due. */
    private Callable<Void> keyedSender(LongPredicate condition) throws Exception {
        var producers = producers(KEYED_PRODUCERS);

        return () -> {
            var random = new Random(1);
            var value = new byte[KEYED_VALUE_BYTES];
            random.nextBytes(value);
            long interval = (long) (1e9 / number("rate")), due = System.nanoTime();
            for (int i = 0; condition.test(i); i++, due += interval) {
                // Waking up for each message would take much of a core.
                while (System.nanoTime() < due)
                    LockSupport.parkNanos(500_000);
                ByteBuffer.wrap(value).putLong(due);
                producers.get(i % producers.size()).send(new ProducerRecord<>(topic, randomKey(random), value), CHECK);
            }
            producers.forEach(KafkaProducer::flush);
            return null;
        };
    }

    /** Returns one of the "consumers" that divide the "partitions", positioned at their ends. */
    private KafkaConsumer<byte[], byte[]> reader(int index) {
        var reader = new KafkaConsumer<>(config(settings), new ByteArrayDeserializer(), new ByteArrayDeserializer());
        var all = partitions((int) number("partitions"));

        reader.assign(IntStream.range(0, all.size()).filter(i -> (i - index) % number("consumers") == 0).mapToObj(all::get).toList());
        reader.assignment().forEach(reader::position);
        return reader;
    }

    /**
     * Sends "count" keyed messages while "consumers" share them, or while each of the "groups" gets all. With "commits=1", a group
     * commits after each poll. Returns the median and the p99, as "latency" does.
     */
    private String follow() throws Exception {
        int count = (int) number("count"), groups = integer("groups", 0);
        boolean commits = integer("commits", 0) == 1;
        var latencies = new long[count * Math.max(groups, 1)];
        var readers = new ArrayList<KafkaConsumer<byte[], byte[]>>();
        var received = new AtomicLong();
        double end = now() + count / number("rate") + 2 * PATIENCE.toSeconds();

        for (int i : IntStream.range(0, integer("consumers", groups)).toArray())
            readers.add(groups > 0 ? subscriber(i) : client("reader " + i, () -> reader(i)));
        inParallel(groups, i -> {
            for (; readers.get(i).assignment().isEmpty(); checkDeadline(end))
                readers.get(i).poll(Duration.ofMillis(50));
            readers.get(i).assignment().forEach(readers.get(i)::position);
        });
        var sender = THREADS.submit(keyedSender(sent -> sent < count));
        inParallel(readers.size(), i -> {
            for (; received.get() < latencies.length; checkDeadline(end)) {
                var records = readers.get(i).poll(Duration.ofMillis(50));
                for (var record : records)
                    latencies[(int) received.getAndIncrement()] = (System.nanoTime() - ByteBuffer.wrap(record.value()).getLong()) / 1000;
                if (commits && !records.isEmpty())
                    readers.get(i).commitSync();
            }
        });
        sender.get();
        return percentiles(latencies);
    }

    /**
     * New "consumers" read the oldest "percent" of the "partitions", for at most "seconds". With a "rate", keyed messages are sent
     * meanwhile. With "copies", that many such sets of consumers read at once. Returns the bytes of the values, and the seconds.
     */
    private String drain() throws Exception {
        var readers = IntStream.range(0, (int) number("consumers") * integer("copies", 1)).mapToObj(this::reader).toList();
        var tasks = readers.stream().<Callable<Long>>map(reader -> () -> drain(reader)).toList();
        var bytes = new AtomicLong();
        var sender = THREADS.submit(arguments.containsKey("rate") ? keyedSender(sent -> bytes.get() == 0) : () -> null);
        double start = now();

        for (var result : THREADS.invokeAll(tasks))
            bytes.addAndGet(result.get());
        double seconds = now() - start;
        if (bytes.get() == 0)
            throw new IllegalStateException("No message has arrived from " + topic);
        sender.get();
        readers.forEach(reader -> THREADS.execute(reader::close));
        return bytes + " " + seconds;
    }

    private long drain(KafkaConsumer<byte[], byte[]> reader) {
        var goals = new HashMap<TopicPartition, Long>();
        var counts = new HashMap<TopicPartition, Long>();
        long bytes = 0;

        for (var partition : reader.assignment()) {
            goals.put(partition, (long) (reader.position(partition) * number("percent") / 100));
            reader.seek(partition, 0);
        }
        goals.values().removeIf(goal -> goal == 0);
        for (double end = now() + number("seconds"); !goals.isEmpty() && now() < end; ) {
            var records = reader.poll(Duration.ofMillis(100));
            for (var partition : records.partitions()) {
                long count = counts.getOrDefault(partition, 0L);
                for (var record : records.records(partition)) {
                    if (record.offset() != count++)
                        throw new IllegalStateException("The offset " + record.offset() + " of " + partition + " is out of order");
                    bytes += record.value().length;
                }
                counts.put(partition, count);
                if (count >= goals.getOrDefault(partition, 0L))
                    goals.remove(partition);
            }
        }
        return bytes;
    }

    /** Returns the milliseconds that it takes to find the "time" in all "partitions". */
    private String search() throws Exception {
        double start = now();

        if (sumOfOffsets((int) number("partitions"), OffsetSpec.forTimestamp((long) number("time"))) <= 0)
            throw new IllegalStateException("The time is not within " + topic);
        return milliseconds(now() - start);
    }

    /**
     * For "seconds", reads the message at a random offset, and then finds its time in all "partitions". Returns the mean
     * milliseconds of the search and of the read.
     */
    private String seek() throws Exception {
        var consumer = consumer();
        var all = partitions((int) number("partitions"));
        var ends = consumer.endOffsets(all);
        var random = new Random();
        double searching = 0, reading = 0;
        int count = 0;

        for (double end = now() + number("seconds"); now() < end; count++) {
            var partition = all.get(random.nextInt(all.size()));
            long offset = random.nextLong(ends.get(partition));
            double start = now();

            consumer.assign(List.of(partition));
            consumer.seek(partition, offset);
            var record = consumer.poll(PATIENCE).iterator().next();
            double read = now();
            var found = consumer.offsetsForTimes(all.stream().collect(Collectors.toMap(each -> each, each -> record.timestamp())));
            searching += now() - read;
            reading += read - start;
            if (record.offset() != offset || found.get(partition).offset() > offset)
                throw new IllegalStateException("The offset " + offset + " of " + partition + " was not found");
        }
        return milliseconds(searching / count) + " " + milliseconds(reading / count);
    }

    /**
     * Fills the "partitions" up to at least "count" messages, with the requests of keyed traffic. It encodes them itself, because
     * a producer that sends this fast makes large batches. Returns the number of messages.
     */
    private String scatter() throws Exception {
        int partitions = (int) number("partitions");
        var all = partitions(partitions);
        var described = admin().describeTopics(topics()).allTopicNames().get();
        double each = (number("count") - size(partitions)) / all.size();
        var tasks = new ArrayList<Callable<Void>>();

        all.stream().collect(Collectors.groupingBy(p -> described.get(p.topic()).partitions().get(p.partition()).leader()))
                .forEach((leader, led) -> tasks.addAll(
                        Collections.nCopies(KEYED_PRODUCERS, () -> scatter(leader, led, each * led.size() / KEYED_PRODUCERS))));
        for (var result : THREADS.invokeAll(tasks))
            result.get();
        long size = size(partitions);
        if (size < number("count"))
            throw new IllegalStateException("The topic " + topic + " has accepted only " + size + " messages");
        return Long.toString(size);
    }

    private static Void scatter(Node leader, List<TopicPartition> partitions, double count) throws Exception {
        var random = new Random();
        var value = new byte[KEYED_VALUE_BYTES];
        var out = ByteBuffer.allocate(SCATTER_REQUESTS * KEYED_PER_REQUEST * 2 * KEYED_VALUE_BYTES);

        random.nextBytes(value);
        try (var socket = new Socket(leader.host(), leader.port())) {
            var in = new DataInputStream(new BufferedInputStream(socket.getInputStream()));
            socket.setTcpNoDelay(true);
            for (long sent = 0; sent < count; sent += SCATTER_REQUESTS * KEYED_PER_REQUEST) {
                out.clear();
                for (int i = 0; i < SCATTER_REQUESTS; i++)
                    putRequest(out, partitions, random, value);
                socket.getOutputStream().write(out.array(), 0, out.position());
                for (int i = 0; i < SCATTER_REQUESTS; i++)
                    in.skipNBytes(in.readInt());
            }
        }
        return null;
    }

    /** Appends a Produce request of version 7, whose messages go to random partitions. */
    private static void putRequest(ByteBuffer out, List<TopicPartition> partitions, Random random, byte[] value) {
        var counts = random.ints(KEYED_PER_REQUEST, 0, partitions.size()).mapToObj(partitions::get)
                .collect(Collectors.groupingBy(TopicPartition::topic, Collectors.groupingBy(TopicPartition::partition, Collectors.counting())));
        int start = out.position();

        out.putInt(0).putShort((short) 0).putShort((short) 7).putInt(0).putShort((short) 0); // length, API, version, id, client
        out.putShort((short) -1).putShort((short) -1).putInt((int) PATIENCE.toMillis()).putInt(counts.size()); // no transaction, acks=all
        counts.forEach((name, batches) -> {
            out.putShort((short) name.length()).put(name.getBytes()).putInt(batches.size());
            batches.forEach((partition, count) -> putBatch(out.putInt(partition), count.intValue(), randomKey(random), value));
        });
        out.putInt(start, out.position() - start - 4);
    }

    private static void putBatch(ByteBuffer out, int count, byte[] key, byte[] value) {
        int recordBytes = key.length + value.length + 7, checkedBytes = 40 + count * (2 + recordBytes);
        long time = System.currentTimeMillis();
        var checksum = new CRC32C();

        out.putInt(21 + checkedBytes).putLong(0).putInt(9 + checkedBytes).putInt(-1).put((byte) 2).putInt(0); // up to the checksum
        int start = out.position();
        out.putShort((short) 0).putInt(count - 1).putLong(time).putLong(time).putLong(-1).putShort((short) -1).putInt(-1).putInt(count);
        for (int i = 0; i < count; i++)
            out.putShort(twoByteVarint(recordBytes)).putShort((short) 0).put((byte) (2 * i)).put((byte) (2 * key.length)).put(key)
                    .putShort(twoByteVarint(value.length)).put(value).put((byte) 0);
        checksum.update(out.array(), start, checkedBytes);
        out.putInt(start - 4, (int) checksum.getValue());
    }

    /** For numbers from 64 to 8,191. */
    private static short twoByteVarint(int n) {
        return (short) ((2 * n & 0x7f | 0x80) << 8 | 2 * n >> 7);
    }

    /** Starts a thread that sends one message at a time. Returns the port of the leader. */
    private String watch() throws Exception {
        var producer = producer();

        isWatching = true;
        watcher = THREADS.submit(() -> {
            for (; isWatching; Thread.sleep(5)) {
                long start = System.nanoTime();
                producer.send(new ProducerRecord<>(topic, new byte[100]), CHECK).get();
                LONGEST_NANOS.accumulateAndGet(System.nanoTime() - start, Math::max);
                ACKNOWLEDGED.release();
            }
            return null;
        });
        awaitAcknowledgements();
        String port = leader();
        LONGEST_NANOS.set(0);
        return port;
    }

    private static void awaitAcknowledgements() throws Exception {
        ACKNOWLEDGED.drainPermits();
        if (!ACKNOWLEDGED.tryAcquire(50, 2 * PATIENCE.toSeconds(), TimeUnit.SECONDS))
            throw new IllegalStateException("Messages are no longer acknowledged");
    }

    /** Ends that thread when messages are acknowledged again. Returns its longest wait. */
    private static String pause() throws Exception {
        awaitAcknowledgements();
        isWatching = false;
        watcher.get();
        return Double.toString(LONGEST_NANOS.get() / 1000 / 1e3);
    }

    private static String close() throws Exception {
        var clients = List.copyOf(CLIENTS.values());

        inParallel(clients.size(), i -> clients.get(i).close());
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
            case "flood" -> command.flood();
            case "await" -> command.await();
            case "consume" -> command.consume();
            case "reach" -> command.reach();
            case "configure" -> command.configure(command.topic, command.settings);
            case "commit" -> command.commit();
            case "share" -> command.share();
            case "work-off" -> command.workOff();
            case "aggregate" -> command.aggregate();
            case "churn" -> command.churn();
            case "latency" -> command.latency();
            case "follow" -> command.follow();
            case "drain" -> command.drain();
            case "search" -> command.search();
            case "seek" -> command.seek();
            case "scatter" -> command.scatter();
            case "watch" -> command.watch();
            case "pause" -> pause();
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
