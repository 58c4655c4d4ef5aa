import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The Java worker of tools/kafka_suites/queues.py. Arguments: bootstrap, the group, and the topics. */
public final class ShareWorker {
  private ShareWorker() {}

  private static AcknowledgeType outcome(ConsumerRecord<String, String> record) {
    if (record.value().endsWith("1") && record.deliveryCount().orElseThrow() == 1) {
      return AcknowledgeType.RELEASE;
    }
    return record.value().endsWith("2") ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT;
  }

  /** Works until it is stopped. An exception ends it. */
  public static void main(String[] arguments) {
    Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "group.id", arguments[1],
        "share.acknowledgement.mode", "explicit");
    try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(arguments).subList(2, arguments.length));
      for (long idle = System.currentTimeMillis(); ; ) {
        long began = System.currentTimeMillis();
        var records = consumer.poll(Duration.ofMillis(100));
        if (records.isEmpty()) {
          idle = began;
          continue;
        }
        for (var record : records) {
          System.out.println("delivered " + record.value() + " " + record.deliveryCount().orElseThrow() + " " + idle);
          consumer.acknowledge(record, outcome(record));
        }
        consumer.commitSync().forEach((partition, error) -> {
          error.ifPresent(System.out::println);
          for (var record : records.records(partition.topicPartition())) {
            if (error.isEmpty() && outcome(record) != AcknowledgeType.RELEASE) {
              System.out.println("confirmed " + record.value() + " " + System.currentTimeMillis());
            }
          }
        });
      }
    }
  }
}
