import com.google.gson.JsonParser;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.CompletableFuture;

/**
 * Runs the driver against a stand-in for a broker, so that the JVM can archive the classes that it
 * loads. Loading them anew takes most of a scenario's CPU time, and counts towards its timeouts.
 */
public final class Training {
    /** Serves as the response of every route. */
    private static final byte[] ANSWER = """
        {"failed": [], "messages": [{"id": "a", "sequence": 1, "receipt": "r", "receive_count": 1,
          "event": {"id": "a", "type": "t", "source": "/", "data": 1}}]}
        """.getBytes(StandardCharsets.UTF_8);

    private Training() { }

    public static void main(String[] args) throws IOException {
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        var settled = new CompletableFuture<Void>();
        server.createContext("/", exchange -> {
            exchange.getRequestBody().readAllBytes();
            exchange.getResponseHeaders().add("content-type", "application/json");
            exchange.sendResponseHeaders(200, ANSWER.length);
            exchange.getResponseBody().write(ANSWER);
            exchange.close();
            if (exchange.getRequestURI().getPath().endsWith("/nack")) {
                settled.complete(null);
            }
        });
        server.start();
        try {
            var driver = new Driver();
            int port = server.getAddress().getPort();
            ask(driver, "op: connect, token: t, urls: ['http://127.0.0.1:" + port + "']").join();
            ask(driver, "op: publish, queue: q, event: {key: k, json: '1'}").join();
            ask(driver, "op: request, method: GET, path: '/'").join();
            ask(driver, "op: receive, queue: q, max: 1, wait: 0").join();
            var ended = ask(driver, "op: work, queue: q, ordered: true, grace: 0");
            ask(driver, "op: finish, call: 1, outcome: fail, reason: training");
            CompletableFuture.anyOf(settled, ended).join();
            ask(driver, "op: stop");
            ask(driver, "op: finish, call: 2, outcome: ack");
            ask(driver, "op: close").join();
        } finally {
            server.stop(0);
        }
    }

    private static CompletableFuture<?> ask(Driver driver, String fields) {
        return driver.obey(JsonParser.parseString("{ref: 1, " + fields + "}").getAsJsonObject());
    }
}
