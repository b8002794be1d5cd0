import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.regex.Pattern;

/**
 * Publishes, sends and receives orders with the HTTP API. Nothing but Java is needed; programs that
 * do more read the answers with a library for JSON.
 */
public class HttpApi {
    static final String SERVER =
            System.getenv().getOrDefault("MILLRACE_SERVER", "http://127.0.0.1:7440");
    static final HttpClient CLIENT = HttpClient.newHttpClient();

    /** Asks the broker, and gives the text of its answer. */
    static String call(String method, String path, String body)
            throws IOException, InterruptedException {
        var request =
                HttpRequest.newBuilder(URI.create(SERVER + path))
                        .header("content-type", "application/json")
                        .method(method, HttpRequest.BodyPublishers.ofString(body));
        var token = System.getenv("MILLRACE_TOKEN");
        if (token != null) {
            request.header("authorization", "Bearer " + token);
        }
        var answer = CLIENT.send(request.build(), BodyHandlers.ofString());
        if (answer.statusCode() >= 300) {
            throw new IOException(method + " " + path + ": " + answer.body());
        }
        return answer.body();
    }

    public static void main(String[] arguments) throws Exception {
        // The queue gets all events of the topic.
        call("PUT", "/v1/queues/orders-java", "{\"visibility_seconds\": 30}");
        call("PUT", "/v1/topics/shop-java", "{}");
        var to = "{\"to\": {\"queue\": \"orders-java\"}}";
        call("PUT", "/v1/topics/shop-java/subscriptions/orders", to);

        call("POST", "/v1/topics/shop-java/messages", "{\"sku\": \"a-1\", \"count\": 3}");
        call("POST", "/v1/queues/orders-java/messages", "{\"sku\": \"b-2\", \"count\": 1}");

        // Each receive acknowledges the previous message, and waits up to a second for more.
        var receipt = "";
        while (true) {
            var wanted = "{\"ack\": [" + receipt + "], \"max\": 1, \"wait_seconds\": 1}";
            var message = call("POST", "/v1/queues/orders-java/receive", wanted);
            if (!message.contains("\"event\":")) {
                break;
            }
            System.out.println("received " + find(message, "\"data\":(\\{[^}]*\\})"));
            receipt = find(message, "\"receipt\":(\"[^\"]*\")");
        }
    }

    static String find(String text, String pattern) {
        return Pattern.compile(pattern).matcher(text).results().findFirst().orElseThrow().group(1);
    }
}
