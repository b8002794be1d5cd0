package millrace;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.io.ByteArrayOutputStream;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.OptionalInt;
import java.util.UUID;
import java.util.concurrent.locks.Condition;
import java.util.stream.Stream;
import millrace.Exchange.Call;
import millrace.MillraceException.EarlierEventFailed;
import millrace.MillraceException.OutcomeUnknown;
import millrace.MillraceException.TooLarge;

/** Sends the events of one destination, one batch at a time, and keeps the order of each key. */
final class Lane implements Runnable {
    private static final int BATCH_EVENTS = 1000;
    private static final int BATCH_BYTES = 512 << 10;

    private final Producer producer;
    private final Transport transport;
    private final String path;
    private final Condition arrived;
    private final Deque<Entry> waiting = new ArrayDeque<>();
    private double lastAccepted;
    /** The batches since the last progress. */
    private int stalls;
    private boolean wasRefused;
    /** The last failure of a batch that found no broker until its deadline. */
    private MillraceException outage;

    private static final class Entry {
        final byte[] body;
        final String key;
        final boolean isBytes;
        final Result<Accepted> result;
        final double entered = Time.now();
        double since = entered;
        double firstRefused = Time.NEVER;
        double notBefore;
        int refusals;
        /** Null until it is final. */
        Outcome outcome;

        Entry(byte[] body, String key, boolean isBytes, Result<Accepted> result) {
            this.body = body;
            this.key = key;
            this.isBytes = isBytes;
            this.result = result;
        }

        void finish() {
            result.finish(outcome.accepted, isBytes && outcome.error instanceof TooLarge error
                ? error.withBase64Hint() : outcome.error);
        }
    }

    private record Outcome(Accepted accepted, MillraceException error) { }

    Lane(Producer producer, String path) {
        this.producer = producer;
        this.path = path;
        transport = producer.transport;
        arrived = producer.lock.newCondition();
    }

    /** The caller holds the producer's lock. */
    void add(byte[] body, String key, boolean isBytes, Result<Accepted> result) {
        waiting.add(new Entry(body, key, isBytes, result));
        arrived.signal();
    }

    @Override
    public void run() {
        try {
            for (List<Entry> batch = next(); !batch.isEmpty(); batch = next()) {
                try {
                    deliver(batch);
                } catch (RuntimeException | Error e) {
                    // Every future must get a result, whatever the response was.
                    fail(batch, new OutcomeUnknown(new IllegalStateException(e)));
                }
                conclude(batch);
            }
        } catch (InterruptedException e) {
            // Only a close interrupts, after it has given all events their results.
            Thread.currentThread().interrupt();
        }
    }

    /** Waits until events are due. With none left, the lane ends and the result is empty. */
    private List<Entry> next() throws InterruptedException {
        producer.lock.lock();
        try {
            while (!waiting.isEmpty()) {
                double now = Time.now();
                List<Entry> batch = take(now);
                if (!batch.isEmpty()) {
                    return batch;
                }
                arrived.awaitNanos(Time.nanosUntil(waiting.stream().mapToDouble(it -> it.notBefore)
                    .filter(due -> due > now).min().orElse(now)));
            }
            producer.lanes.remove(path);
            return List.of();
        } finally {
            producer.lock.unlock();
        }
    }

    private List<Entry> take(double now) {
        // An ordered request stops at its first refusal, so a full queue would cost one per key.
        boolean onePerKey = wasRefused || !transport.supports("ordered");
        var batch = new ArrayList<Entry>();
        var passed = new ArrayList<Entry>();
        var blocked = new HashSet<String>();
        long size = 1;
        while (!waiting.isEmpty() && batch.size() < BATCH_EVENTS && size <= BATCH_BYTES) {
            Entry entry = waiting.remove();
            boolean mustWait = entry.notBefore > now || blocked.contains(entry.key);
            if (entry.key != null && (mustWait || onePerKey)) {
                blocked.add(entry.key);
            }
            size += mustWait ? 0 : entry.body.length + 1;
            (mustWait || size > BATCH_BYTES && !batch.isEmpty() ? passed : batch).add(entry);
        }
        putBack(passed);
        return batch;
    }

    private void putBack(List<Entry> entries) {
        for (int at = entries.size() - 1; at >= 0; at--) {
            waiting.addFirst(entries.get(at));
        }
    }

    /** Waiting behind events that the broker accepts uses up no time. */
    private double start(Entry entry) {
        return entry.refusals > 0 ? entry.since : Math.max(entry.since, lastAccepted);
    }

    private double deadline(Entry entry) {
        return start(entry) + transport.settings.timeout();
    }

    /** Sends a batch, and gives an outcome to each event that will not be sent again. */
    private void deliver(List<Entry> batch) throws InterruptedException {
        byte[] body = encode(batch);
        var headers = Map.of("content-type", "application/cloudevents-batch+json",
            "idempotency-key", UUID.randomUUID().toString());
        List<String> keys = batch.stream().map(it -> it.key).filter(Objects::nonNull).toList();
        boolean isOrdered = new HashSet<>(keys).size() < keys.size();
        var retries = new Retries(batch.stream().mapToDouble(this::deadline).max().orElse(0), true);
        var patience = new Patience(transport.settings.requestTimeout(), 0);
        while (true) {
            String target = path + "/messages" + (isOrdered ? "?ordered=true" : "");
            try {
                var request = new Request("POST", target, headers, body, true);
                var expected = new Exchange.Expected("messages", null);
                Response response =
                    attempt(new Call(request, patience, () -> doubt(batch, true), expected));
                judge(batch, outcomes(response, retries.inDoubt), retries.inDoubt);
                return;
            } catch (MillraceException error) {
                doubt(batch, retries.inDoubt || error.inDoubt);
                if (isOrdered && transport.dropIfUnsupported("ordered", error)) {
                    if (!retries.inDoubt) {
                        return;
                    }
                    // Only the same bytes and key can reveal what the earlier attempt did.
                    isOrdered = false;
                    continue;
                }
                try {
                    retries.after(error);
                } catch (MillraceException last) {
                    outage = error.isTransient ? error : null;
                    fail(batch, last);
                    return;
                }
            }
        }
    }

    /** Lets a close that gives up on these events know whether they may have been stored. */
    private static void doubt(List<Entry> batch, boolean inDoubt) {
        batch.forEach(entry -> entry.result.inDoubt = inDoubt);
    }

    private Response attempt(Call call) throws InterruptedException {
        producer.turns.acquire();
        try {
            return transport.attempt(call);
        } finally {
            producer.turns.release();
        }
    }

    private static byte[] encode(List<Entry> batch) {
        var body = new ByteArrayOutputStream();
        for (Entry entry : batch) {
            body.write(body.size() == 0 ? '[' : ',');
            body.writeBytes(entry.body);
        }
        body.write(']');
        return body.toByteArray();
    }

    /** The result of each event. Throws if the request as a whole has failed. */
    private static List<Outcome> outcomes(Response response, boolean inDoubt) {
        JsonArray items = response.optionalList("messages");
        var outcomes = new ArrayList<Outcome>();
        for (JsonElement element : items == null ? response.list("messages") : items) {
            JsonObject item = element.getAsJsonObject();
            if (item.get("error") instanceof JsonObject problem) {
                var error = response.problem(problem.get("status").getAsInt(), problem);
                // The broker forgets a key under which it accepted nothing. An earlier attempt may
                // still arrive, and under a new key the events would then be stored twice.
                boolean keepsKey = inDoubt && response.error != null && error.isTransient;
                if (!error.code().equals("not_attempted") && (error.inDoubt || keepsKey)) {
                    throw error;
                }
                outcomes.add(new Outcome(null, error));
            } else {
                String count = Json.text(item, "deliveries");
                outcomes.add(new Outcome(new Accepted(
                    item.get("id").getAsString(), item.get("sequence").getAsLong(),
                    count == null ? OptionalInt.empty() : OptionalInt.of(Integer.parseInt(count)),
                    Boolean.parseBoolean(Json.text(item, "duplicate"))), null));
            }
        }
        return outcomes;
    }

    private void judge(List<Entry> batch, List<Outcome> outcomes, boolean inDoubt) {
        if (outcomes.size() != batch.size()) {
            throw new IllegalStateException("the response lacks a result for each event");
        }
        double now = Time.now();
        var lastOfKey = new HashMap<String, Integer>();
        double oldest = Time.NEVER;
        stalls++;
        for (int at = 0; at < batch.size(); at++) {
            if (outcomes.get(at).accepted != null) {
                lastOfKey.put(batch.get(at).key, at);
                lastAccepted = now;
                // Others may go to other queues or partitions: only a refused one shows new room.
                if (batch.get(at).refusals > 0) {
                    oldest = Math.min(oldest, batch.get(at).entered);
                }
            }
        }
        if (oldest < Time.NEVER) {
            stalls = 0;
            restartTimeouts(batch, oldest, now);
        }
        int refusals = batch.stream().mapToInt(it -> it.refusals).max().orElse(0);
        // One pause for all, so that they share their next request.
        double pause = Time.backoff(1 + Math.min(stalls, refusals));
        wasRefused = false;
        for (int at = 0; at < batch.size(); at++) {
            Entry entry = batch.get(at);
            MillraceException error = outcomes.get(at).error;
            // Without `ordered`, a later event may have been accepted. This one cannot follow it.
            if (error == null || entry.key != null && lastOfKey.getOrDefault(entry.key, 0) > at) {
                entry.outcome = outcomes.get(at);
                continue;
            }
            if (error.code().equals("not_attempted")
                    || error.code().equals("plans_too_large") && at > 0) {
                continue;
            }
            double due = now + Math.max(pause, error.askedPause());
            if (error.isTransient && due < deadline(entry)) {
                if (entry.refusals == 0 && !wasRefused) {
                    warn("are waiting", error);
                }
                entry.since = start(entry);
                entry.notBefore = due;
                entry.firstRefused = Math.min(entry.firstRefused, now);
                entry.refusals++;
                wasRefused = true;
            } else {
                boolean isUnknown = inDoubt && lastOfKey.isEmpty();
                entry.outcome = new Outcome(null, isUnknown ? new OutcomeUnknown(error) : error);
            }
        }
    }

    /** Ignores an event that entered after the first refusal, so that every wait ends. */
    private void restartTimeouts(List<Entry> batch, double entered, double now) {
        producer.lock.lock();
        try {
            Stream.concat(batch.stream(), waiting.stream())
                .filter(it -> it.refusals > 0 && entered <= it.firstRefused)
                .forEach(it -> it.since = now);
        } finally {
            producer.lock.unlock();
        }
    }

    private void warn(String state, MillraceException error) {
        String what = "events for " + path + " " + state + ": ";
        transport.log.warn(what + error.code(), what + error.getMessage(), null);
    }

    private static void fail(List<Entry> entries, MillraceException error) {
        entries.forEach(entry -> entry.outcome = new Outcome(null, error));
    }

    /** Reports the outcomes, puts the other events back, and fails those behind a failed one. */
    private void conclude(List<Entry> batch) {
        var finished = new ArrayList<>(batch.stream().filter(it -> it.outcome != null).toList());
        var failed = new HashMap<String, MillraceException>();
        finished.stream().filter(it -> it.outcome.error != null)
            .forEach(it -> failed.putIfAbsent(it.key, it.outcome.error));
        producer.lock.lock();
        try {
            List<Entry> unfinished = batch.stream().filter(it -> it.outcome == null).toList();
            doubt(unfinished, false);
            putBack(unfinished);
            if (!failed.isEmpty()) {
                failWaiting(failed, finished);
                producer.turnAway(path, failed);
            }
            finished.forEach(entry -> producer.remove(path, entry.body));
        } finally {
            producer.lock.unlock();
        }
        failed.values().stream().findAny().ifPresent(error -> warn("failed", error));
        finished.forEach(Entry::finish);
    }

    private void failWaiting(Map<String, MillraceException> failed, List<Entry> finished) {
        double now = Time.now();
        for (Entry entry : waiting) {
            if (outage != null && deadline(entry) <= now) {
                // It has waited for the absent broker for its whole time.
                entry.outcome = new Outcome(null, outage);
                failed.putIfAbsent(entry.key, outage);
                finished.add(entry);
            } else if (entry.key != null && failed.containsKey(entry.key)) {
                entry.outcome = new Outcome(null, new EarlierEventFailed(failed.get(entry.key)));
                finished.add(entry);
            }
        }
        waiting.removeIf(entry -> entry.outcome != null);
        outage = null;
    }
}
