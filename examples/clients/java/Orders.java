import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import millrace.Client;
import millrace.Event;
import millrace.Request;

/** Publishes, sends and handles orders with the Java library. */
public class Orders {
    record Order(String sku, int count) { }

    public static void main(String[] arguments) throws InterruptedException {
        try (Client client = Client.create()) {
            // The queue gets all events of the topic.
            put(client, "/v1/queues/orders-java", Map.of());
            put(client, "/v1/topics/shop-java", Map.of());
            var to = Map.of("to", Map.of("queue", "orders-java"));
            put(client, "/v1/topics/shop-java/subscriptions/orders", to);

            var queue = client.queue("orders-java");
            client.topic("shop-java").publish(Event.json(new Order("a-1", 3)).build()).join();
            queue.send(Event.json(new Order("b-2", 1)).build()).join();

            // A real worker calls run(), which a signal stops. This one stops after both orders.
            var handled = new AtomicInteger();
            var done = new CompletableFuture<Void>();
            var worker = queue.worker(message -> {
                System.out.println("received " + message.data(Order.class));
                if (handled.incrementAndGet() == 2) {
                    done.complete(null);
                }
            }).start();
            CompletableFuture.anyOf(done, worker.ended()).join();
            worker.stop();
            worker.await();
        }
    }

    static void put(Client client, String path, Object body) {
        client.request(Request.builder("PUT", path).json(body).build()).join();
    }
}
