package millrace;

import com.google.gson.JsonObject;
import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import millrace.MillraceException.BufferFull;
import millrace.MillraceException.EarlierEventFailed;

/** The buffer of a client. {@code lock} guards it and the waiting events of all lanes. */
final class Producer {
    /** What an event's futures and bookkeeping take, at most. */
    private static final int EVENT_OVERHEAD = 2048;
    private static final int CONCURRENT_BATCHES = 32;

    final Lock lock = new ReentrantLock();
    final Map<String, Lane> lanes = new HashMap<>();
    final Semaphore turns = new Semaphore(CONCURRENT_BATCHES, true);
    final Transport transport;
    private final Condition room = lock.newCondition();
    /** The bytes of each destination that has some. */
    private final Map<String, Long> held = new HashMap<>();
    private final Set<Waiter> waiters = new LinkedHashSet<>();
    private final Calls calls;
    private final Tracing tracing;
    private final long capacity;
    private final AtomicBoolean hasWarnedOfCodec = new AtomicBoolean();
    private long used;
    private boolean isClosed;

    /** A call that waits for room. */
    private static final class Waiter {
        final String path;
        final String key;
        MillraceException error;

        Waiter(String path, String key) {
            this.path = path;
            this.key = key;
        }
    }

    Producer(Transport transport, Calls calls, Tracing tracing, long capacity) {
        this.transport = transport;
        this.calls = calls;
        this.tracing = tracing;
        this.capacity = capacity;
    }

    CompletableFuture<Accepted> publish(String name, String path, Event event) {
        if (event.bypassesCodec && transport.settings.codec() != Codec.standard()
                && !hasWarnedOfCodec.getAndSet(true)) {
            Log.write(Level.WARNING, "Event.json ignores the client's codec; use Event.of");
        }
        JsonObject json = event.stamp();
        Consumer<Throwable> endSpan = json.has("traceparent") ? failure -> { }
            : tracing.send(name, Json.text(json, "id"), json::addProperty);
        try {
            var result = add(path, Json.encode(event.write(json, transport.settings.codec())),
                Json.text(json, "partitionkey"), json.has("data_base64"));
            result.watch().whenComplete((accepted, failure) -> endSpan.accept(failure));
            return result.handOver(true);
        } catch (RuntimeException e) {
            endSpan.accept(e);
            throw e;
        }
    }

    /** Ends the waits for room. Afterwards no lane starts, since the calls are closed already. */
    void close() {
        lock.lock();
        try {
            isClosed = true;
            room.signalAll();
        } finally {
            lock.unlock();
        }
    }

    /** Frees the room of an event. The caller holds the lock. */
    void remove(String path, byte[] body) {
        long size = body.length + EVENT_OVERHEAD;
        used -= size;
        held.compute(path, (name, bytes) -> bytes == size ? null : bytes - size);
        room.signalAll();
    }

    /** Fails the calls that wait for room behind a failed event. The caller holds the lock. */
    void turnAway(String path, Map<String, MillraceException> failed) {
        for (Waiter waiter : waiters) {
            if (waiter.path.equals(path) && waiter.key != null && failed.containsKey(waiter.key)) {
                waiter.error = new EarlierEventFailed(failed.get(waiter.key));
            }
        }
        room.signalAll();
    }

    /** The calls for a destination wait in turn, so that small events cannot starve a large one. */
    private boolean isNext(Waiter waiter) {
        return waiters.stream().filter(it -> it.path.equals(waiter.path)).findFirst()
            .orElseThrow() == waiter;
    }

    private boolean hasRoom(String path, long size) {
        // A destination that holds little may exceed the limit, so a stuck one blocks no other.
        boolean holdsLittle = held.getOrDefault(path, 0L) * 32 < capacity;
        return used == 0 || used + size - capacity <= (holdsLittle ? capacity : 0);
    }

    private Result<Accepted> add(String path, byte[] body, String key, boolean isBytes) {
        long size = body.length + EVENT_OVERHEAD;
        var waiter = new Waiter(path, key);
        lock.lock();
        try {
            waiters.add(waiter);
            while (!isClosed && waiter.error == null && !(isNext(waiter) && hasRoom(path, size))) {
                room.await();
            }
            if (waiter.error != null) {
                return Result.failed(calls, waiter.error);
            }
            Result<Accepted> result = calls.begin(Result.Kind.EVENT);
            used += size;
            held.merge(path, size, Long::sum);
            lanes.computeIfAbsent(path, this::startLane).add(body, key, isBytes, result);
            return result;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new BufferFull();
        } finally {
            waiters.remove(waiter);
            room.signalAll();
            lock.unlock();
        }
    }

    private Lane startLane(String path) {
        var lane = new Lane(this, path);
        calls.threads.execute(lane);
        return lane;
    }
}
