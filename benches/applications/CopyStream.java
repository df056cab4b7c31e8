import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Copies the records of the lab's Java producer exactly once with Kafka Streams, and reports when a consumer gets them. See run.sh.
 */
public class CopyStream {
    private static final String NAME = "kafka-streams";

    public static void main(String[] arguments) {
        var copied = new AtomicInteger();
        var builder = new StreamsBuilder();
        builder.stream("java", Consumed.with(Serdes.String(), Serdes.String()))
            .to(NAME, Produced.with(Serdes.String(), Serdes.String(),
                (topic, key, value, partitions) -> Optional.of(Set.of(copied.getAndIncrement() % partitions))));

        var forStreams = settings(arguments);
        // With the ID of an earlier run, the group would wait for its killed member.
        forStreams.put("application.id", UUID.randomUUID().toString());
        forStreams.put("processing.guarantee", "exactly_once_v2");
        new KafkaStreams(builder.build(), forStreams).start();

        var forConsumer = settings(arguments);
        forConsumer.put("group.id", UUID.randomUUID().toString());
        forConsumer.put("isolation.level", "read_committed");
        var consumer = new KafkaConsumer<>(forConsumer, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(NAME));
        while (true) {
            for (var partition : consumer.poll(Duration.ofMillis(100)).partitions()) {
                System.out.println(NAME + " " + partition.partition() + " " + System.currentTimeMillis());
            }
        }
    }

    private static Properties settings(String[] arguments) {
        var settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("auto.offset.reset", "latest");
        if (arguments[1].equals("short")) {
            settings.put("request.timeout.ms", "3000");
            settings.put("socket.connection.setup.timeout.ms", "2000");
        }
        return settings;
    }
}
