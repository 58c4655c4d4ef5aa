import io.grpc.CallCredentials;
import io.grpc.ChannelCredentials;
import io.grpc.CompositeChannelCredentials;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.TlsChannelCredentials;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;

/** Connects to a broker, with the same environment variables as the command line. */
final class Connect {
  private static final String LOOPBACK = "(localhost|127\\.\\d+\\.\\d+\\.\\d+|\\[::1\\]):\\d+";
  private static final int MAX_ATTEMPTS = 100;
  private static final Map<String, ?> RETRIES = Map.of(
      "retryableStatusCodes", List.of("UNAVAILABLE"),
      "maxAttempts", (double) MAX_ATTEMPTS,
      "initialBackoff", "0.1s",
      "maxBackoff", "2s",
      "backoffMultiplier", 2.0);

  /** Returns a channel that repeats each call for up to a minute while the cluster is unavailable. */
  static ManagedChannel toBroker() throws IOException {
    var address = System.getenv().getOrDefault("THALWEG_BOOTSTRAP", "127.0.0.1:9292");
    var allCalls = Map.of("name", List.of(Map.of()), "timeout", "60s", "retryPolicy", RETRIES);
    return Grpc.newChannelBuilder(address, credentials(address))
        .defaultServiceConfig(Map.of("methodConfig", List.of(allCalls)))
        .maxRetryAttempts(MAX_ATTEMPTS)
        .keepAliveTime(10, TimeUnit.SECONDS) // detects that the broker's machine has failed
        .maxInboundMessageSize(128 << 20) // a batch can have 64 MiB
        .build();
  }

  private static ChannelCredentials credentials(String address) throws IOException {
    var caFile = System.getenv().getOrDefault("THALWEG_TLS_CA_FILE", "");
    var tokenFile = System.getenv().getOrDefault("THALWEG_TOKEN_FILE", "");
    var transport = caFile.isEmpty()
        ? InsecureChannelCredentials.create()
        : TlsChannelCredentials.newBuilder().trustManager(new File(caFile)).build();
    if (tokenFile.isEmpty()) {
      return transport;
    }
    var allowsPlaintext = "true".equals(System.getenv("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS"));
    if (caFile.isEmpty() && !allowsPlaintext && !address.matches(LOOPBACK)) {
      throw new IOException("without TLS, everyone on the network could read the token; "
          + "set THALWEG_TLS_CA_FILE, or THALWEG_ALLOW_PLAINTEXT_CREDENTIALS=true");
    }
    return CompositeChannelCredentials.create(transport, sendToken(Path.of(tokenFile)));
  }

  /** Reads the file for each call, so that a renewed token is used at once. */
  private static CallCredentials sendToken(Path file) {
    var authorization = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
    return new CallCredentials() {
      @Override
      public void applyRequestMetadata(RequestInfo call, Executor executor, MetadataApplier applier) {
        // This method must not block, so the executor reads the file.
        executor.execute(() -> {
          try {
            var headers = new Metadata();
            headers.put(authorization, "Bearer " + Files.readString(file).strip());
            applier.apply(headers);
          } catch (IOException error) {
            applier.fail(Status.UNAUTHENTICATED.withDescription("cannot read the token: " + error));
          }
        });
      }
    };
  }
}
