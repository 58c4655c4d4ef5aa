package dev.thalweg.examples;

import io.grpc.CallCredentials;
import io.grpc.ChannelCredentials;
import io.grpc.CompositeChannelCredentials;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.TlsChannelCredentials;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.Executor;

/**
 * Connects to a broker. Two environment variables, which the command line uses too, turn on TLS and send a token:
 *
 * <ul>
 *   <li>{@code THALWEG_TLS_CA_FILE}: a PEM file with the certificate of the CA that signed the broker's certificate
 *   <li>{@code THALWEG_TOKEN_FILE}: a file with a token, for clusters with access control
 * </ul>
 */
final class Connect {
  private static final String LOOPBACK = "(localhost|127\\.\\d+\\.\\d+\\.\\d+|\\[::1\\]):\\d+";

  static ManagedChannelBuilder<?> to(String endpoint) throws IOException {
    ChannelCredentials credentials = InsecureChannelCredentials.create();
    String caFile = System.getenv("THALWEG_TLS_CA_FILE");
    if (caFile != null && !caFile.isEmpty()) {
      credentials = TlsChannelCredentials.newBuilder().trustManager(new File(caFile)).build();
    }
    String tokenFile = System.getenv("THALWEG_TOKEN_FILE");
    if (tokenFile != null && !tokenFile.isEmpty()) {
      boolean isAllowed = "true".equals(System.getenv("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS"));
      if (credentials instanceof InsecureChannelCredentials && !isAllowed && !endpoint.matches(LOOPBACK)) {
        throw new IOException(
            "without TLS, everyone on the network could read the token; "
                + "set THALWEG_TLS_CA_FILE, or THALWEG_ALLOW_PLAINTEXT_CREDENTIALS=true");
      }
      credentials = CompositeChannelCredentials.create(credentials, new SendToken(Path.of(tokenFile)));
    }
    return Grpc.newChannelBuilder(endpoint, credentials);
  }

  /** Adds the token to each call. */
  private static final class SendToken extends CallCredentials {
    private static final Metadata.Key<String> AUTHORIZATION =
        Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

    private final Path file;

    SendToken(Path file) {
      this.file = file;
    }

    /** Reads the file for each call: tokens can expire, and this uses a renewed token at once. */
    @Override
    public void applyRequestMetadata(RequestInfo call, Executor executor, MetadataApplier applier) {
      // This method must not block, so another thread reads the file.
      executor.execute(
          () -> {
            try {
              Metadata headers = new Metadata();
              headers.put(AUTHORIZATION, "Bearer " + Files.readString(file).strip());
              applier.apply(headers);
            } catch (IOException error) {
              applier.fail(Status.UNAUTHENTICATED.withDescription("cannot read the token: " + error));
            }
          });
    }
  }
}
