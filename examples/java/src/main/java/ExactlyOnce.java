import com.google.protobuf.ByteString;
import dev.thalweg.v1.AddOffsetsRequest;
import dev.thalweg.v1.EndTransactionRequest;
import dev.thalweg.v1.GroupServiceGrpc;
import dev.thalweg.v1.InitProducerRequest;
import dev.thalweg.v1.JoinRequest;
import dev.thalweg.v1.LeaveRequest;
import dev.thalweg.v1.PartitionData;
import dev.thalweg.v1.PollRequest;
import dev.thalweg.v1.ProduceRequest;
import dev.thalweg.v1.ProducerSequence;
import dev.thalweg.v1.ProducerServiceGrpc;
import dev.thalweg.v1.TransactionOutcome;
import dev.thalweg.v1.TransactionServiceGrpc;

/** All instances share the group, so that only one of them processes each record. */
final String group = System.getProperty("group", "billing");
/** The member id and transactional id. Each instance has its own name, and keeps it after a restart. */
final String name = System.getProperty("name", "billing");

/** Writes a result for each record. A transaction has the results and the offsets of one poll. */
void main() throws IOException {
  var shutdown = new Shutdown();
  var channel = Connect.toBroker();
  var groups = GroupServiceGrpc.newBlockingStub(channel);
  var producer = ProducerServiceGrpc.newBlockingStub(channel);
  var transactions = TransactionServiceGrpc.newBlockingStub(channel);

  var join = JoinRequest.newBuilder();
  join.getOptionsBuilder().setGroupId(group).setMemberId(name)
      .getSubscriptionBuilder().addTopics(System.getProperty("topic", "orders"));
  var cursor = groups.join(join.build()).getCursor();
  // This aborts the transaction that an earlier process with this name has left open.
  var first = producer.initProducer(InitProducerRequest.newBuilder().setTransactionalId(name).build());
  var id = first.getProducerId();
  var epoch = first.getProducerEpoch();
  IO.println("ready");

  while (!shutdown.isRequested()) {
    var poll = groups.poll(PollRequest.newBuilder().setGroupId(group).setMemberId(name).setCursor(cursor).build());
    cursor = poll.getCursor();
    if (poll.getPartitionsCount() == 0) {
      continue;
    }
    // The sequence counts the transaction's records in a partition, so a repeated call stores nothing twice.
    var sequence = ProducerSequence.newBuilder().setProducerId(id).setProducerEpoch(epoch);
    var written = new HashMap<Integer, Integer>();
    for (var data : poll.getPartitionsList()) {
      if (data.hasError()) {
        System.err.println("cannot read partition " + data.getPartition() + ": " + data.getError().getMessage());
      } else if (data.getRecords().getRecordsCount() > 0) {
        var request = results(data).setTransactionalId(name);
        sequence.setSequence(written.getOrDefault(data.getPartition(), 0));
        producer.produce(request.setProducer(sequence).build());
        written.merge(data.getPartition(), request.getRecords().getRecordsCount(), Integer::sum);
      }
    }
    var offsets = AddOffsetsRequest.newBuilder().setTransactionalId(name).setProducerId(id).setProducerEpoch(epoch);
    offsets.getCommitBuilder()
        .setGroupId(group).setMemberId(name).setMemberEpoch(poll.getMemberEpoch()).setCursor(cursor);
    transactions.addOffsets(offsets.build());
    var next = transactions.endTransaction(EndTransactionRequest.newBuilder()
        .setTransactionalId(name).setProducerId(id).setProducerEpoch(epoch)
        .setOutcome(TransactionOutcome.TRANSACTION_OUTCOME_COMMIT).build());
    id = next.getProducerId();
    epoch = next.getProducerEpoch();
  }
  groups.leave(LeaveRequest.newBuilder().setGroupId(group).setMemberId(name).build());
}

ProduceRequest.Builder results(PartitionData data) {
  var request = ProduceRequest.newBuilder()
      .setTopic(System.getProperty("to", "invoices")).setPartition(data.getPartition());
  for (var record : data.getRecords().getRecordsList()) {
    var result = request.getRecordsBuilder().addRecordsBuilder()
        .setValue(ByteString.copyFromUtf8("processed " + record.getValue().toStringUtf8()));
    if (record.hasKey()) {
      result.setKey(record.getKey());
    }
  }
  return request;
}
