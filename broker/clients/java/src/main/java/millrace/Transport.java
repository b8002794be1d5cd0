package millrace;

import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import java.net.URI;
import java.net.URISyntaxException;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import millrace.MillraceException.AuthError;
import millrace.MillraceException.BadAddress;

/** Attempts against the nodes of a broker: failover, tokens and optional features. */
final class Transport {
    static final Pattern VISIBLE_ASCII = Pattern.compile("[!-~]+");
    private static final double FEATURE_RETRY_SECONDS = 300;
    private static final Set<String> UNSUPPORTED =
        Set.of("unknown_field", "unknown_parameter", "not_found", "upgrade_first");

    /** What the client's builder has decided. */
    record Settings(List<String> urls, Token token, String account, SSLContext tls,
        double timeout, double requestTimeout, boolean followLeader) { }

    /** A fixed token, a function, or neither. */
    record Token(String fixed, Callable<String> source) {
        @Override
        public String toString() {
            return "Token";
        }
    }

    final Settings settings;
    private final Nodes nodes;
    private final Map<String, Double> droppedUntil = new ConcurrentHashMap<>();
    private final ExecutorService tokenCalls = Threads.growing("token", true);
    private final ExecutorService lookups = Threads.growing("lookup", true);
    private volatile HttpClient http;

    Transport(Settings settings) {
        this.settings = settings;
        nodes = new Nodes(settings.urls.size(), settings.followLeader);
        long millis = (long) Math.ceil(Math.min(settings.requestTimeout, 1e9) * 1000);
        http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1)
            .sslContext(settings.tls).connectTimeout(Duration.ofMillis(millis)).build();
    }

    /** The errors do not quote a URL, which could contain a secret. */
    static List<String> checkUrls(List<String> urls) {
        var malformed = new BadAddress("give each node as http://HOST:PORT or https://HOST:PORT");
        var parsed = new ArrayList<URI>();
        for (String text : urls) {
            URI url;
            try {
                url = new URI(text.strip().replaceAll("/+$", ""));
            } catch (URISyntaxException e) {
                throw malformed;
            }
            if (!("http".equals(url.getScheme()) || "https".equals(url.getScheme()))
                    || url.getHost() == null || url.getPort() > 65_535) {
                throw malformed;
            }
            if (url.getUserInfo() != null || url.getQuery() != null || url.getFragment() != null) {
                throw new BadAddress("a URL cannot have credentials, a query or a fragment");
            }
            parsed.add(url);
        }
        if (parsed.isEmpty()) {
            throw malformed;
        }
        if (parsed.stream().map(URI::getScheme).distinct().count() > 1) {
            throw new BadAddress("the URLs mix http and https; use the same scheme for all nodes");
        }
        return parsed.stream().map(URI::toString).toList();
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

    /**
     * Sends a request to one node, and throws if there is no response. {@code wait} is the
     * time that the broker may take on purpose, beyond {@code limit}.
     */
    Response attempt(Request request, double limit, double wait) throws InterruptedException {
        String token = token(limit);
        Response response = send(request, token, limit + wait);
        if (response.status() == 401) {
            // The token may have been rotated while the request was on its way.
            String newer = token(limit);
            if (!Objects.equals(newer, token)) {
                return send(request, newer, limit + wait);
            }
        }
        return response;
    }

    /** Before Java 21, only the garbage collector closes an HTTP client's connections. */
    void close() {
        http = null;
    }

    private String token(double limit) throws InterruptedException {
        String token = settings.token.fixed;
        if (settings.token.source != null) {
            Future<String> call = tokenCalls.submit(settings.token.source);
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

    private Response send(Request request, String token, double seconds)
            throws InterruptedException {
        HttpClient client = http;
        if (client == null) {
            throw new MillraceException.Closed();
        }
        int tries = nodes.tries(request.path);
        for (int tried = 1; ; tried++) {
            int node = nodes.choose(request.path);
            try {
                Response response = exchange(client, node, request, token, seconds);
                if (response.status() >= 500 || response.error instanceof BadAddress) {
                    nodes.failed(node);
                } else if (response.error == null) {
                    response.headers().firstValue("millrace-leader").ifPresent(leader -> {
                        for (int unknown : nodes.hinted(node, request.path, leader)) {
                            lookups.execute(() -> lookUp(client, unknown, token));
                        }
                    });
                }
                return response;
            } catch (MillraceException e) {
                nodes.failed(node);
                // One node with a bad certificate is no reason to give up on the others.
                if (e.isTransient || tried >= tries) {
                    throw e;
                }
            }
        }
    }

    /** Asks a URL for its node's number. */
    private void lookUp(HttpClient client, int node, String token) {
        try {
            Request request = Request.builder("GET", "/v1/me").build();
            Response response = exchange(client, node, request, token, settings.requestTimeout);
            if (response.checked().json() instanceof JsonObject me
                    && me.get("node") instanceof JsonPrimitive number) {
                nodes.identified(node, number.getAsString());
            }
        } catch (MillraceException | InterruptedException e) {
            // The number stays unknown.
        }
    }

    private Response exchange(HttpClient client, int node, Request request, String token,
            double seconds) throws InterruptedException {
        String url = settings.urls.get(node);
        HttpRequest.Builder builder = HttpRequest.newBuilder(URI.create(url + request.path));
        if (request.body.length > 0) {
            builder.setHeader("content-type", "application/json");
        }
        if (settings.account != null) {
            builder.setHeader("millrace-account", settings.account);
        }
        request.headers.forEach(builder::setHeader);
        if (token != null) {
            builder.setHeader("authorization", "Bearer " + token);
        }
        return new Exchange(url).run(client, builder, request, seconds);
    }
}
