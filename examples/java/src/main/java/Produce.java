import com.google.protobuf.ByteString;
import dev.thalweg.v1.AdminServiceGrpc;
import dev.thalweg.v1.CreateTopicsRequest;
import dev.thalweg.v1.ProduceRequest;
import dev.thalweg.v1.ProducerServiceGrpc;
import io.grpc.Channel;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;

/** Writes numbered records. A call returns when its records are durable. */
void main() throws IOException {
  var channel = Connect.toBroker();
  var producer = ProducerServiceGrpc.newBlockingStub(channel);
  var topic = System.getProperty("topic", "orders");
  createTopic(channel, topic);
  var numbers = IntStream.range(0, Integer.getInteger("records", 1000)).boxed();
  for (var batch : numbers.gather(Gatherers.windowFixed(500)).toList()) {
    var request = ProduceRequest.newBuilder().setTopic(topic);
    for (int number : batch) {
      // Records with the same key go to the same partition, and stay in order.
      var record = request.getRecordsBuilder().addRecordsBuilder()
          .setKey(ByteString.copyFromUtf8("key-" + number % 100))
          .setValue(ByteString.copyFromUtf8(System.getProperty("prefix", "java") + "-" + number));
      // With a message id, a repeated call does not store the record twice.
      var id = ByteString.copyFromUtf8(UUID.randomUUID().toString());
      record.addHeadersBuilder().setKey("thalweg-message-id").setValue(id);
    }
    producer.produce(request.build());
    IO.println("wrote " + batch.size() + " records to " + topic);
  }
}

void createTopic(Channel channel, String name) {
  var request = CreateTopicsRequest.newBuilder();
  request.addTopicsBuilder().setName(name).setPartitions(Integer.getInteger("partitions", 6));
  try {
    AdminServiceGrpc.newBlockingStub(channel).createTopics(request.build());
  } catch (StatusRuntimeException error) {
    if (error.getStatus().getCode() != Status.Code.ALREADY_EXISTS) {
      throw error;
    }
  }
}
