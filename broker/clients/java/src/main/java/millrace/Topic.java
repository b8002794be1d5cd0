package millrace;

import java.util.concurrent.CompletableFuture;

/** A topic, from {@link Client#topic}. */
public final class Topic {
    private final Producer producer;
    private final String name;
    private final String path;

    Topic(Producer producer, String name) {
        this.producer = producer;
        this.name = name;
        path = "/v1/topics/" + Request.segment(name);
    }

    /** The topic's name. */
    public String name() {
        return name;
    }

    /**
     * Publishes an event. Concurrent calls share a request. Blocks while the buffer is full. The
     * future cannot be cancelled, since that would leave a gap in the event's key.
     */
    public CompletableFuture<Accepted> publish(Event event) {
        return producer.publish(name, path, event);
    }
}
