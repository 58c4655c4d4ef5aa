import java.time.Duration;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** A Flink job that copies a topic exactly once. Arguments: bootstrap, folder, and "halt" or a checkpoint. */
public final class Copy {
  private Copy() {}

  /** The checkpoint after which the sink does nothing any more, or 0. */
  private static volatile long lastCheckpoint;

  /** Slows the source down, and ends the process when the last checkpoint is complete. */
  private static final class Halt implements MapFunction<String, String>, CheckpointListener {
    @Override
    public String map(String value) throws InterruptedException {
      Thread.sleep(2);
      return value;
    }

    @Override
    public void notifyCheckpointComplete(long id) {
      if (id == lastCheckpoint) {
        System.out.println("halting");
        Runtime.getRuntime().halt(1);
      }
    }
  }

  /** Blocks the sink's thread after a checkpoint with records, so that the sink cannot commit. */
  private static final class Block implements MapFunction<String, String>, CheckpointedFunction {
    private final int limit;
    private int records;

    Block(int limit) {
      this.limit = limit;
    }

    @Override
    public String map(String value) throws InterruptedException {
      Thread.sleep(lastCheckpoint == 0 ? 0 : Long.MAX_VALUE);
      records++;
      return value;
    }

    @Override
    public void snapshotState(FunctionSnapshotContext context) {
      lastCheckpoint = records > limit ? context.getCheckpointId() : 0;
    }

    @Override
    public void initializeState(FunctionInitializationContext context) {}
  }

  /** Runs the job. */
  public static void main(String[] arguments) throws Exception {
    boolean halts = arguments[2].equals("halt");
    var settings = Configuration.fromMap(Map.of("execution.checkpointing.dir", "file://" + arguments[1]));
    if (!halts) {
      settings.setString("execution.state-recovery.path", arguments[2]);
    }
    var source = KafkaSource.<String>builder()
        .setBootstrapServers(arguments[0])
        .setTopics("input")
        .setValueOnlyDeserializer(new SimpleStringSchema());
    var records = KafkaRecordSerializationSchema.builder()
        .setTopic("output")
        .setValueSerializationSchema(new SimpleStringSchema());
    var sink = KafkaSink.<String>builder()
        .setBootstrapServers(arguments[0])
        .setRecordSerializer(records.build())
        .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
        .setTransactionalIdPrefix("flink")
        .setProperty("transaction.timeout.ms", String.valueOf(Duration.ofMinutes(15).toMillis()));
    var flink = StreamExecutionEnvironment.getExecutionEnvironment(settings).setParallelism(1);
    flink.setBufferTimeout(0).enableCheckpointing(500);
    flink.fromSource(source.build(), WatermarkStrategy.noWatermarks(), "input")
        .map(new Halt())
        .map(new Block(halts ? 1000 : Integer.MAX_VALUE))
        .startNewChain()
        .sinkTo(sink.build());
    flink.execute();
  }
}
