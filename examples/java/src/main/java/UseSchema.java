import dev.thalweg.v1.ConsumerServiceGrpc;
import dev.thalweg.v1.DataForm;
import dev.thalweg.v1.FindSchemaRequest;
import dev.thalweg.v1.ProduceRequest;
import dev.thalweg.v1.ProducerServiceGrpc;
import dev.thalweg.v1.SchemaFormat;
import dev.thalweg.v1.SchemaServiceGrpc;
import dev.thalweg.v1.TailRequest;
import io.grpc.Channel;
import shop.Order;

/** Writes an order with its registered schema, and reads all orders. */
void main() throws IOException {
  var channel = Connect.toBroker();
  var topic = System.getProperty("topic", "typed-orders");
  var message = Order.getDescriptor().getFullName();

  var write = ProduceRequest.newBuilder().setTopic(topic);
  var records = write.getRecordsToEncodeBuilder();
  records.getValueEncodingBuilder().setForm(DataForm.DATA_FORM_PAYLOAD)
      .setVersion(findVersion(channel, topic + "-value")).setMessage(message);
  var order = Order.newBuilder().setId(7).setNote("gift").build();
  records.addRecordsBuilder().setValue(order.toByteString());
  ProducerServiceGrpc.newBlockingStub(channel).produce(write.build());

  var read = TailRequest.newBuilder().setTopic(topic).setUntilEnd(true);
  read.getDecodingBuilder().setValue(DataForm.DATA_FORM_PAYLOAD);
  var responses = ConsumerServiceGrpc.newBlockingStub(channel).tail(read.build());
  while (responses.hasNext()) {
    for (var record : responses.next().getRecordsList()) {
      var schema = record.getValueSchema();
      if (!record.hasValue()) {
        continue;
      }
      if (schema.getForm() != DataForm.DATA_FORM_PAYLOAD) {
        System.err.println("offset " + record.getOffset() + " is not decoded: " + schema.getProblem());
      } else if (!schema.getMessage().equals(message)) {
        System.err.println("offset " + record.getOffset() + " is not an order: " + schema.getMessage());
      } else {
        var found = Order.parseFrom(record.getValue());
        IO.println("order " + found.getId() + ": " + found.getNote());
      }
    }
  }
}

/** Returns the version of the schema from which the class Order was generated. */
int findVersion(Channel channel, String subject) {
  var file = Order.getDescriptor().getFile().toProto();
  var request = FindSchemaRequest.newBuilder().setSubject(subject);
  request.getSchemaBuilder().setFormat(SchemaFormat.SCHEMA_FORMAT_PROTOBUF)
      .setText(Base64.getEncoder().encodeToString(file.toByteArray()));
  return SchemaServiceGrpc.newBlockingStub(channel).findSchema(request.build()).getVersion().getVersion();
}
