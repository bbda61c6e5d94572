// SPDX-License-Identifier: Apache-2.0
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A worker of bank.bats. The argument is its transactional id. It exits after any error but a rebalance. */
public final class Bank {
    private static Map<String, Object> config(Map<String, Object> more) {
        var config = new HashMap<String, Object>(more);
        config.putAll(Map.of("bootstrap.servers", System.getenv("KAFKA"), "enable.metrics.push", false));
        return config;
    }

    private static void send(KafkaProducer<String, String> producer, String topic, long account, long amount) {
        producer.send(new ProducerRecord<>(topic, String.valueOf(account), account + " " + amount));
    }

    private static void rewind(KafkaConsumer<String, String> consumer, ConsumerRecords<String, String> transfers) {
        for (var partition : transfers.partitions())
            consumer.seek(partition, transfers.records(partition).get(0).offset());
    }

    private static void run(KafkaProducer<String, String> producer, KafkaConsumer<String, String> consumer) {
        for (int count = 1; ; ) {
            var transfers = consumer.poll(Duration.ofSeconds(1));
            if (transfers.isEmpty())
                continue;

            producer.beginTransaction();
            for (var transfer : transfers) {
                String[] fields = transfer.value().split(" ");
                long account = Long.parseLong(fields[0]), amount = Long.parseLong(fields[1]);
                send(producer, "debits", account, -amount);
                send(producer, "credits", account + 1, amount);
            }
            producer.flush();
            try {
                producer.sendOffsetsToTransaction(transfers.nextOffsets(), consumer.groupMetadata());
                if (count++ % 5 != 0) {
                    producer.commitTransaction();
                    continue;
                }
            } catch (CommitFailedException rebalance) {
                System.err.println(rebalance);
            }
            producer.abortTransaction();
            rewind(consumer, transfers);
        }
    }

    public static void main(String[] args) {
        var producer = new KafkaProducer<>(
            config(Map.of("transactional.id", args[0])), new StringSerializer(), new StringSerializer());
        var consumer = new KafkaConsumer<>(
            config(Map.of("group.id", "bank", "group.protocol", "consumer", "enable.auto.commit", false,
                "auto.offset.reset", "earliest", "isolation.level", "read_committed")),
            new StringDeserializer(), new StringDeserializer());
        producer.initTransactions();
        consumer.subscribe(List.of("transfers"));
        run(producer, consumer);
    }
}
