import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * The Java programs of the migration suite. They log in as the programs in franz-go/main.go do.
 *
 * <pre>
 * BOOTSTRAP group NAME TOPIC...   reads committed records in a group until SIGTERM
 * BOOTSTRAP totals NAME FOLDER    writes the number and the sum of each account's payments, exactly once
 * </pre>
 */
public final class Clients {
  private Clients() {}

  private static volatile boolean isRunning = true;

  private static Properties connection(String bootstrap) {
    var settings = new Properties();
    settings.put("bootstrap.servers", bootstrap);
    settings.put("metadata.max.age.ms", "5000");
    if (System.getenv("LOGIN_USER") != null) {
      settings.put("security.protocol", "SASL_SSL");
      settings.put("ssl.truststore.type", "PEM");
      settings.put("ssl.truststore.location", System.getenv("LOGIN_CA"));
      settings.put("sasl.mechanism", "SCRAM-SHA-512");
      settings.put("sasl.jaas.config",
          "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%s\" password=\"%s\";"
              .formatted(System.getenv("LOGIN_USER"), System.getenv("LOGIN_PASSWORD")));
    }
    return settings;
  }

  private static void group(Properties settings, String name, List<String> topics) throws InterruptedException {
    settings.put("group.id", name);
    settings.put("auto.offset.reset", "earliest");
    settings.put("enable.auto.commit", "false");
    settings.put("isolation.level", "read_committed");
    // Many offsets then lie inside a batch.
    settings.put("max.poll.records", "37");
    var closed = new CountDownLatch(1);
    Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(closed)));
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(topics);
      while (isRunning) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          System.out.println("read " + record.topic() + " " + record.partition() + " " + record.offset());
        }
        commit(consumer);
        Thread.sleep(125);
      }
    } finally {
      closed.countDown();
    }
  }

  private static void commit(KafkaConsumer<?, ?> consumer) {
    while (true) {
      try {
        consumer.commitSync();
        return;
      } catch (RetriableException error) {
        System.out.println(error);
      }
    }
  }

  /** Lets the group's member commit and leave before the process ends. */
  private static void stop(CountDownLatch closed) {
    isRunning = false;
    try {
      closed.await();
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
    }
  }

  /** Adds an amount to a total, which has the form "COUNT SUM". */
  private static String add(String account, String amount, String total) {
    String[] parts = total.split(" ");
    return (Long.parseLong(parts[0]) + 1) + " " + (Long.parseLong(parts[1]) + Long.parseLong(amount));
  }

  /** The application has a repartition topic, which it trims, and a changelog, from which it restores its state. */
  private static void totals(Properties settings, String name, String folder) {
    settings.put("application.id", name);
    settings.put("processing.guarantee", "exactly_once_v2");
    settings.put("state.dir", folder);
    settings.put("default.key.serde", Serdes.StringSerde.class);
    settings.put("default.value.serde", Serdes.StringSerde.class);
    settings.put("commit.interval.ms", "1000");
    settings.put("repartition.purge.interval.ms", "5000");
    // Each payment then has its own total in the output.
    settings.put("statestore.cache.max.bytes", "0");
    var builder = new StreamsBuilder();
    builder.<String, String>stream("payments")
        .groupBy((account, amount) -> account)
        .aggregate(() -> "0 0", Clients::add, Materialized.as(Stores.inMemoryKeyValueStore("sums")))
        .toStream()
        .to("totals");
    var streams = new KafkaStreams(builder.build(), settings);
    streams.setUncaughtExceptionHandler(error -> {
      error.printStackTrace();
      return StreamThreadExceptionResponse.REPLACE_THREAD;
    });
    streams.setStateListener((state, before) -> System.out.println(state));
    streams.start();
  }

  /** Runs the program that the arguments name. */
  public static void main(String[] arguments) throws InterruptedException {
    switch (arguments[1]) {
      case "group" -> group(connection(arguments[0]), arguments[2], List.of(arguments).subList(3, arguments.length));
      case "totals" -> totals(connection(arguments[0]), arguments[2], arguments[3]);
      default -> throw new IllegalArgumentException("no action is named " + arguments[1]);
    }
  }
}
