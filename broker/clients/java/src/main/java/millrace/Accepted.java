package millrace;

import java.util.OptionalInt;

/**
 * The broker has stored an event.
 *
 * @param id the event's id
 * @param sequence its number in the topic or queue
 * @param deliveries the number of messages that a topic made of it; empty for a queue
 * @param duplicate whether deduplication recognized it; the numbers are then the original's
 */
public record Accepted(String id, long sequence, OptionalInt deliveries, boolean duplicate) { }
