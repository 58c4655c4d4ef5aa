import dev.thalweg.v1.Outcome;
import dev.thalweg.v1.QueueServiceGrpc;
import dev.thalweg.v1.ReceiveRequest;
import dev.thalweg.v1.SettleRequest;
import io.grpc.StatusRuntimeException;

/** Works on a queue, one job at a time. */
void main() throws IOException {
  var shutdown = new Shutdown();
  var queues = QueueServiceGrpc.newBlockingStub(Connect.toBroker());
  var queue = System.getProperty("queue", "shippers");
  var receive = ReceiveRequest.newBuilder().setGroupId(queue).addTopics(System.getProperty("topic", "parcels"));
  while (!shutdown.isRequested()) {
    for (var delivery : queues.receive(receive.build()).getDeliveriesList()) {
      var job = delivery.getRecords(0);
      var settle = SettleRequest.newBuilder().setGroupId(queue);
      var settlement = settle.addSettlementsBuilder().setLockId(delivery.getLockId())
          .setTopic(delivery.getTopic()).setPartition(delivery.getPartition()).setOffset(job.getOffset());
      try {
        ship(job.getValue().toStringUtf8());
        settlement.setOutcome(Outcome.OUTCOME_ACCEPT);
      } catch (RuntimeException error) {
        // The job is delivered again after a backoff.
        settlement.setOutcome(Outcome.OUTCOME_RELEASE).setReason(error.toString());
      }
      try {
        queues.settle(settle.build());
      } catch (StatusRuntimeException error) {
        System.err.println("the job may run again: " + error.getMessage());
      }
    }
  }
}

void ship(String parcel) {
  IO.println("shipped parcel " + Long.parseLong(parcel));
}
