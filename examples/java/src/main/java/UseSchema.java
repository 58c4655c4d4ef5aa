import dev.thalweg.v1.ConsumerServiceGrpc;
import dev.thalweg.v1.DataForm;
import dev.thalweg.v1.ProduceRequest;
import dev.thalweg.v1.ProducerServiceGrpc;
import dev.thalweg.v1.TailRequest;
import shop.Order;

/** Writes a Protobuf message with the topic's schema, and reads all messages. */
void main() throws IOException {
  var channel = Connect.toBroker();
  var topic = System.getProperty("topic", "typed-orders");

  var write = ProduceRequest.newBuilder().setTopic(topic);
  var records = write.getRecordsToEncodeBuilder();
  records.getValueEncodingBuilder().setForm(DataForm.DATA_FORM_PAYLOAD);
  var order = Order.newBuilder().setId(7).setNote("gift").build();
  records.addRecordsBuilder().setValue(order.toByteString());
  ProducerServiceGrpc.newBlockingStub(channel).produce(write.build());

  var read = TailRequest.newBuilder().setTopic(topic).setUntilEnd(true);
  read.getDecodingBuilder().setValue(DataForm.DATA_FORM_PAYLOAD);
  var responses = ConsumerServiceGrpc.newBlockingStub(channel).tail(read.build());
  while (responses.hasNext()) {
    for (var record : responses.next().getRecordsList()) {
      var schema = record.getValueSchema();
      if (schema.getForm() == DataForm.DATA_FORM_PAYLOAD) {
        var found = Order.parseFrom(record.getValue());
        IO.println("order " + found.getId() + ": " + found.getNote());
      } else if (record.hasValue()) {
        System.err.println("offset " + record.getOffset() + " is not decoded: " + schema.getProblem());
      }
    }
  }
}
