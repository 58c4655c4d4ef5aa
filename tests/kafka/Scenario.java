import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Java in the scenario of tools/kafka_suites/scenario.py. Arguments: java or java-consumer, and bootstrap. */
public final class Scenario {
  private Scenario() {}

  private static void read(String name, String bootstrap) {
    Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", name,
        "auto.offset.reset", "earliest", "group.protocol", name.endsWith("consumer") ? "consumer" : "classic",
        "client.rack", System.getenv().getOrDefault("RACK", ""));
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(System.getenv("READ").split(" ")));
      while (true) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          System.out.println("read " + record.topic() + " " + record.value().strip());
        }
      }
    }
  }

  /** Reads and writes until it is stopped. */
  public static void main(String[] arguments) throws InterruptedException {
    new Thread(() -> read(arguments[0], arguments[1])).start();
    Map<String, Object> settings = Map.of("bootstrap.servers", arguments[1]);
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      for (int n = 0; ; n++) {
        for (String topic : System.getenv("WRITTEN").split(" ")) {
          String value = arguments[0] + "-" + n;
          try {
            producer.send(new ProducerRecord<>(topic, value)).get();
            System.out.println("wrote " + topic + " " + value);
          } catch (ExecutionException error) {
            System.out.println("failed " + topic + " " + value + " " + error);
          }
          Thread.sleep(1000);
        }
      }
    }
  }
}
