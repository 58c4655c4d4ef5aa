import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Measures Apache Kafka with the load of "many producers" in `thalweg-load transactions`: each producer commits
 * transactions of one record of 1 KiB, one after the other, to one partition with three replicas.
 *
 * <pre>java -cp 'KAFKA/libs/*' tools/benchmarks/KafkaTransactions.java BOOTSTRAP PRODUCERS SECONDS ROUNDS</pre>
 *
 * The first rounds are slower, because the JVMs still compile their code.
 */
public final class KafkaTransactions {
    private KafkaTransactions() {}

    /** Prints the transactions per second of each round. */
    public static void main(String[] args) throws Exception {
        String bootstrap = args[0];
        int count = Integer.parseInt(args[1]);
        long seconds = Long.parseLong(args[2]);
        int rounds = Integer.parseInt(args[3]);
        String topic = "bench-" + System.currentTimeMillis();
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            admin.createTopics(List.of(new NewTopic(topic, 1, (short) 3))).all().get();
        }
        List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
        for (int index = 0; index < count; index++) {
            Map<String, Object> config =
                    Map.of("bootstrap.servers", bootstrap, "transactional.id", topic + "-" + index, "linger.ms", 0);
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            producer.initTransactions();
            producers.add(producer);
        }
        ExecutorService threads = Executors.newFixedThreadPool(count);
        for (int round = 1; round <= rounds; round++) {
            long begun = System.nanoTime();
            long end = begun + seconds * 1_000_000_000L;
            List<Callable<Long>> loops = new ArrayList<>();
            producers.forEach(producer -> loops.add(() -> commitUntil(producer, topic, end)));
            long commits = 0;
            for (Future<Long> loop : threads.invokeAll(loops)) {
                commits += loop.get();
            }
            System.out.printf("round %d: %.0f transactions/s%n", round, commits * 1e9 / (System.nanoTime() - begun));
        }
        threads.shutdown();
        producers.forEach(KafkaProducer::close);
    }

    private static long commitUntil(KafkaProducer<byte[], byte[]> producer, String topic, long end) {
        byte[] value = new byte[1024];
        long commits = 0;
        while (System.nanoTime() < end) {
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic, value));
            producer.commitTransaction();
            commits++;
        }
        return commits;
    }
}
