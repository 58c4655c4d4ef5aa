import dev.thalweg.v1.CommitOffsetsRequest;
import dev.thalweg.v1.GroupServiceGrpc;
import dev.thalweg.v1.JoinRequest;
import dev.thalweg.v1.LeaveRequest;
import dev.thalweg.v1.PollRequest;

/** Reads a topic as a member of a group. */
void main() throws IOException {
  var shutdown = new Shutdown();
  var groups = GroupServiceGrpc.newBlockingStub(Connect.toBroker());
  var group = System.getProperty("group", "examples");
  var member = UUID.randomUUID().toString();
  var join = JoinRequest.newBuilder();
  join.getOptionsBuilder().setGroupId(group).setMemberId(member)
      .getSubscriptionBuilder().addTopics(System.getProperty("topic", "orders"));
  var cursor = groups.join(join.build()).getCursor();
  while (!shutdown.isRequested()) {
    var poll = groups.poll(PollRequest.newBuilder().setGroupId(group).setMemberId(member).setCursor(cursor).build());
    poll.getSkippedList().forEach(skipped -> System.err.println("deleted before they were read: " + skipped));
    for (var data : poll.getPartitionsList()) {
      if (data.hasError()) {
        System.err.println("cannot read partition " + data.getPartition() + ": " + data.getError().getMessage());
      }
      for (var record : data.getRecords().getRecordsList()) {
        IO.println(data.getPartition() + "\t" + record.getOffset() + "\t" + record.getValue().toStringUtf8());
      }
    }
    cursor = poll.getCursor();
    // Commit before the next poll, because it can give partitions to other members.
    if (poll.getPartitionsCount() > 0) {
      groups.commitOffsets(CommitOffsetsRequest.newBuilder()
          .setGroupId(group).setMemberId(member).setMemberEpoch(poll.getMemberEpoch()).setCursor(cursor).build());
    }
  }
  groups.leave(LeaveRequest.newBuilder().setGroupId(group).setMemberId(member).build());
}
