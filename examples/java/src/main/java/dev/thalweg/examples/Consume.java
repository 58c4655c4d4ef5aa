package dev.thalweg.examples;

import dev.thalweg.v1.GroupSubscription;
import dev.thalweg.v1.MemberOptions;
import dev.thalweg.v1.OffsetReset;
import io.grpc.ManagedChannel;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.io.IOException;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Reads a topic as a member of a consumer group, on one Subscribe stream. Uses only stubs generated from proto/.
 *
 * <p>Prints each record as PARTITION, OFFSET and VALUE between tabs, and what happens to the member on standard error.
 */
final class Consume {
  static void main(String[] arguments) throws InterruptedException, IOException {
    Args args = Args.parse(arguments);
    MemberOptions options =
        MemberOptions.newBuilder()
            .setGroupId(args.text("group", "examples"))
            .setMemberId(UUID.randomUUID().toString())
            .setClientId("java-example")
            .setSubscription(GroupSubscription.newBuilder().addTopics(args.text("topic", "orders")))
            .setOffsetReset(OffsetReset.OFFSET_RESET_EARLIEST)
            .build();
    Stop stop = new Stop(args.number("max-records", Long.MAX_VALUE), args.number("idle-ms", Long.MAX_VALUE));

    String endpoint = args.text("endpoint", "127.0.0.1:9292");
    ManagedChannel channel =
        Connect.to(endpoint)
            .keepAliveTime(10, TimeUnit.SECONDS) // pings detect that the broker's machine has failed
            .keepAliveTimeout(5, TimeUnit.SECONDS)
            .build();

    // On Ctrl-C, the virtual machine runs this hook: it waits until the member has left, and ends with the exit status.
    CountDownLatch left = new CountDownLatch(1);
    AtomicInteger status = new AtomicInteger(1);
    Runtime.getRuntime()
        .addShutdownHook(
            new Thread(
                () -> {
                  stop.ask();
                  try {
                    left.await();
                    Runtime.getRuntime().halt(status.get());
                  } catch (InterruptedException _) {
                    Thread.currentThread().interrupt();
                  }
                }));

    try {
      while (true) {
        Member member = new Member(channel, options, stop);
        try {
          member.run();
          status.set(0);
          break;
        } catch (StatusRuntimeException error) {
          Status.Code code = error.getStatus().getCode();
          // When a token expires, its streams end. The new stream uses the renewed token.
          boolean expired = member.joined() && code == Status.Code.UNAUTHENTICATED;
          if (stop.asked() || !(expired || code == Status.Code.UNAVAILABLE)) {
            throw error;
          }
          // Open a new stream with the same member id. It continues at the committed offsets.
          System.err.println("the stream broke; opening a new one: " + error.getStatus().getDescription());
          Thread.sleep(1000);
        }
      }
    } finally {
      channel.shutdownNow();
      System.out.flush();
      left.countDown();
    }
  }
}
