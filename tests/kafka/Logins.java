import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;

/** Logs in with each mechanism. Arguments: bootstrap and the folder of the certificates. */
public final class Logins {
  private Logins() {}

  /** A token of Thalweg. */
  public record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
      implements OAuthBearerToken {}

  /** Gives the token in the variable TOKEN to the client. */
  public static final class FromVariable implements AuthenticateCallbackHandler {
    @Override
    public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {}

    @Override
    public void handle(Callback[] callbacks) {
      if (callbacks[0] instanceof OAuthBearerTokenCallback callback) {
        long now = System.currentTimeMillis();
        callback.token(new Token(System.getenv("TOKEN"), Set.of(), now + 3_600_000, "alice", now));
      }
    }

    @Override
    public void close() {}
  }

  private static Map<String, Object> sasl(String mechanism, String module) {
    String jaas = "org.apache.kafka.common.security.%s required username=alice password=\"%s\";";
    return new HashMap<>(Map.of("security.protocol", "SASL_SSL", "sasl.mechanism", mechanism,
        "sasl.jaas.config", jaas.formatted(module, System.getenv("PASSWORD"))));
  }

  /** Makes a call that needs a right with each login. */
  public static void main(String[] arguments) throws Exception {
    var bearer = sasl("OAUTHBEARER", "oauthbearer.OAuthBearerLoginModule");
    bearer.put("sasl.login.callback.handler.class", FromVariable.class);
    Map<String, Object> certificate = new HashMap<>(Map.of("security.protocol", "SSL", "ssl.keystore.type", "PEM",
        "ssl.keystore.key", Files.readString(Path.of(arguments[1], "client.key")),
        "ssl.keystore.certificate.chain", Files.readString(Path.of(arguments[1], "client.crt"))));
    var logins = List.of(sasl("PLAIN", "plain.PlainLoginModule"), sasl("SCRAM-SHA-256", "scram.ScramLoginModule"),
        sasl("SCRAM-SHA-512", "scram.ScramLoginModule"), bearer, certificate);
    for (var settings : logins) {
      settings.putAll(Map.of("bootstrap.servers", arguments[0], "ssl.truststore.type", "PEM",
          "ssl.truststore.location", arguments[1] + "/ca.crt"));
      try (Admin admin = Admin.create(settings)) {
        admin.describeUserScramCredentials().description("alice").get();
      }
    }
    System.out.println(logins.size() + " logins");
  }
}
