import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallback;

/** Formats Kafka's storage with the arguments, and runs the broker in the same JVM, which saves the start of a second one. */
public class Broker {
    public static void main(String[] arguments) {
        // Kafka loads `Tokens` by its name.
        Thread.currentThread().setContextClassLoader(Broker.class.getClassLoader());
        kafka.tools.StorageTool.execute(arguments, System.out);
        kafka.Kafka.main(new String[] {"server.properties"});
    }

    /** Prints each OAUTHBEARER token. It accepts those of MSK and those that start with "valid-". */
    public static class Tokens implements AuthenticateCallbackHandler {
        static final String MSK = Base64.getEncoder().encodeToString("https:".getBytes(StandardCharsets.UTF_8));

        public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
            for (Callback callback : callbacks) {
                if (!(callback instanceof OAuthBearerValidatorCallback validation)) {
                    throw new UnsupportedCallbackException(callback);
                }
                String token = validation.tokenValue();
                System.out.println("token " + token);
                if (token.startsWith("valid-") || token.startsWith(MSK)) {
                    // Kafka ends a session when its token expires, unless the client logs in again.
                    long expiresMs = System.currentTimeMillis() + (token.startsWith("valid-brief") ? 3_000 : 3_600_000);
                    validation.token(new Token(token, Set.of(), expiresMs, "shop", null));
                } else {
                    validation.error("invalid_token", null, null);
                }
            }
        }

        public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {}

        public void close() {}
    }

    record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
            implements OAuthBearerToken {}
}
