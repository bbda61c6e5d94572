// SPDX-License-Identifier: Apache-2.0
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * The job of flink.bats. For each input "KEY NUMBER" it writes the key and the sum of its numbers so far. Its sink is
 * exactly-once if there are arguments: the directory for checkpoints, and optionally the checkpoint to resume from.
 */
public final class FlinkJob {
    private static String add(String a, String b) {
        return a.split(" ")[0] + " " + (Long.parseLong(a.split(" ")[1]) + Long.parseLong(b.split(" ")[1]));
    }

    public static void main(String[] args) throws Exception {
        var source = KafkaSource.<String>builder()
            .setBootstrapServers(System.getenv("KAFKA"))
            .setProperty("enable.metrics.push", "false")
            .setGroupId("flink")
            .setTopics("numbers")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(System.getenv("KAFKA"))
            .setProperty("enable.metrics.push", "false")
            .setDeliveryGuarantee(args.length > 0 ? DeliveryGuarantee.EXACTLY_ONCE : DeliveryGuarantee.AT_LEAST_ONCE)
            .setTransactionalIdPrefix("flink")
            .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                .setTopic("sums").setValueSerializationSchema(new SimpleStringSchema()).build())
            .build();

        var config = Configuration.fromMap(Map.of(
            "jobmanager.bind-host", "127.0.0.1", "jobmanager.rpc.address", "127.0.0.1",
            "taskmanager.bind-host", "127.0.0.1", "taskmanager.host", "127.0.0.1",
            "rest.bind-address", "127.0.0.1", "rest.address", "127.0.0.1", "rest.bind-port", "0"));
        if (args.length > 0) {
            config.setString("execution.checkpointing.dir", "file://" + args[0]);
            config.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        }
        if (args.length > 1)
            config.setString("execution.state-recovery.path", "file://" + args[1]);

        var flink = StreamExecutionEnvironment.createLocalEnvironment(2, config);
        flink.enableCheckpointing(1000);
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "numbers")
            .keyBy(line -> line.split(" ")[0])
            .reduce(FlinkJob::add)
            .sinkTo(sink);
        flink.execute();
    }
}
