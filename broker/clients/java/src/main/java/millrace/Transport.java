package millrace;

import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import java.net.URI;
import java.net.http.HttpRequest;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import millrace.Exchange.Call;
import millrace.MillraceException.AuthError;
import millrace.MillraceException.CertificateError;
import millrace.MillraceException.Closed;

/** Attempts against the nodes of a broker: failover, tokens and optional features. */
final class Transport {
    /** The version is that of pom.xml. A manifest would be lost in an application's own jar. */
    static final String USER_AGENT = "millrace-java/0.6.0-SNAPSHOT";
    static final Pattern VISIBLE_ASCII = Pattern.compile("[!-~]+");
    private static final double FEATURE_RETRY_SECONDS = 300;
    private static final Set<String> UNSUPPORTED =
        Set.of("unknown_field", "unknown_parameter", "not_found", "upgrade_first");

    /** What the client's builder has decided. */
    record Settings(List<Address> urls, Token token, String account, Tls tls, Proxies proxies,
        Codec codec, double timeout, double requestTimeout, boolean followLeader) { }

    /** A fixed token, a function, or neither. */
    record Token(String fixed, Callable<String> source) {
        @Override
        public String toString() {
            return "Token";
        }
    }

    private record Credentials(String token, SSLContext tls) { }

    final Settings settings;
    final Log log = new Log();
    private final Nodes nodes;
    private final Contact contact = new Contact();
    private final Map<String, Double> droppedUntil = new ConcurrentHashMap<>();
    /** Calls token functions, and looks up nodes. */
    private final ExecutorService background = Threads.growing("background", true);
    private final HttpClients clients;

    Transport(Settings settings) {
        this.settings = settings;
        nodes = new Nodes(settings.urls.size(), settings.followLeader);
        clients = new HttpClients(settings.proxies, settings.tls.current(log));
    }

    boolean supports(String feature) {
        return droppedUntil.getOrDefault(feature, 0.0) <= Time.now();
    }

    /** Stops using a feature for a while if the error is that of an older broker. */
    boolean dropIfUnsupported(String feature, MillraceException error) {
        if (!UNSUPPORTED.contains(error.code())) {
            return false;
        }
        droppedUntil.put(feature, Time.now() + FEATURE_RETRY_SECONDS);
        return true;
    }

    /** Sends a request to one node, and throws if there is no response. Logs any failure. */
    Response attempt(Call call) throws InterruptedException {
        try {
            return attemptWithRenewal(call);
        } catch (RejectedExecutionException e) {
            throw new Closed();
        } catch (MillraceException error) {
            if (!clients.isClosed()) {
                warn(call, error);
            }
            throw error;
        }
    }

    private void warn(Call call, MillraceException error) {
        log.warn(error.detail, call.request().summary() + " failed: " + error.getMessage(), null);
    }

    /** No request is sent after this. */
    void close() {
        clients.close();
        background.shutdownNow();
    }

    /** Tries once more if the credentials were renewed while the request was on its way. */
    private Response attemptWithRenewal(Call call) throws InterruptedException {
        var used = new Credentials(token(call.patience().limit), settings.tls.current(log));
        Response response;
        try {
            response = send(call, used);
        } catch (CertificateError error) {
            var newer = new Credentials(used.token, settings.tls.reload(log));
            if (newer.equals(used)) {
                throw error;
            }
            return send(call, newer);
        }
        if (response.status() == 401) {
            var newer = new Credentials(token(call.patience().limit), settings.tls.reload(log));
            return newer.equals(used) ? response : send(call, newer);
        }
        return response;
    }

    private String token(double limit) throws InterruptedException {
        String token = settings.token.fixed;
        if (settings.token.source != null) {
            Future<String> call = background.submit(settings.token.source);
            try {
                token = call.get((long) (limit * 1e9), TimeUnit.NANOSECONDS);
            } catch (ExecutionException | TimeoutException e) {
                // Only the class, since the text could contain the token.
                String cause = Objects.requireNonNullElse(e.getCause(), e).getClass().getName();
                throw noTokenYet("getting the token failed with " + cause);
            } finally {
                call.cancel(true);
            }
            // A file that is rewritten in place is empty for a moment.
            if (token != null && token.isBlank()) {
                throw noTokenYet("the token is empty; check its file or function");
            }
        }
        if (token != null && !VISIBLE_ASCII.matcher(token.strip()).matches()) {
            throw new AuthError("bad_token", "a token must consist of visible ASCII characters");
        }
        return token == null ? null : token.strip();
    }

    private static AuthError noTokenYet(String detail) {
        var error = new AuthError("bad_token", detail);
        error.isTransient = true;
        return error;
    }

    private Response send(Call call, Credentials credentials) throws InterruptedException {
        String path = call.request().path;
        int tries = nodes.tries(path);
        for (int tried = 1; ; tried++) {
            int node = nodes.choose(path);
            Response response;
            try {
                response = exchange(node, call, credentials);
            } catch (MillraceException e) {
                nodes.failed(node);
                // One node with a bad certificate is no reason to give up on the others.
                if (e.isTransient || tried >= tries) {
                    throw e;
                }
                warn(call, e);
                continue;
            }
            if (response.isNodeFailure()) {
                nodes.failed(node);
            }
            if (response.error == null) {
                response.headers().firstValue("millrace-leader")
                    .ifPresent(leader -> lookUp(nodes.hinted(node, path, leader), credentials));
            } else if (!UNSUPPORTED.contains(response.error.code())
                    && !response.error.code().equals(call.expected().refusal())) {
                String where = " failed at " + settings.urls.get(node) + ": ";
                log.warn(where + response.error.code(),
                    call.request().summary() + where + response.error.getMessage(), null);
            }
            return response;
        }
    }

    /** Asks URLs for their nodes' numbers, in the background. */
    private void lookUp(List<Integer> unknown, Credentials credentials) {
        unknown.forEach(node -> background.execute(() -> {
            try {
                var call = new Call(Request.builder("GET", "/v1/me").build(),
                    new Patience(settings.requestTimeout, 0));
                if (exchange(node, call, credentials).checked().json() instanceof JsonObject me
                        && me.get("node") instanceof JsonPrimitive number) {
                    nodes.identified(node, number.getAsString());
                }
            } catch (MillraceException | InterruptedException e) {
                // The number stays unknown.
            }
        }));
    }

    private Response exchange(int node, Call call, Credentials credentials)
            throws InterruptedException {
        Address url = settings.urls.get(node);
        Request request = call.request();
        var builder = HttpRequest.newBuilder(URI.create(url + request.path));
        builder.setHeader("user-agent", USER_AGENT);
        if (request.body.length > 0) {
            builder.setHeader("content-type", "application/json");
        }
        if (settings.account != null) {
            builder.setHeader("millrace-account", settings.account);
        }
        request.headers.forEach(builder::setHeader);
        if (credentials.token != null) {
            builder.setHeader("authorization", "Bearer " + credentials.token);
        }
        return new Exchange(clients, contact, url, call).run(credentials.tls, builder);
    }
}
