package millrace;

import java.lang.System.Logger.Level;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import millrace.Batch.Stage;
import millrace.Invoker.Outcome;
import millrace.MillraceException.HandlersStuck;
import millrace.MillraceException.OutcomeUnknown;

/**
 * The messages of a running worker: it forms their batches, and starts and cancels their handlers.
 * Its monitor guards all state, and is never held during a request or a handler. {@link #review}
 * makes all decisions that depend on time, and runs after every change.
 */
final class Pool {
    /** After a release, the message would end the next process too, and never be dead-lettered. */
    private static final Settlement EXITED = Settlement.nack(null, "the handler called exit");

    /** {@code UNSTATED} keeps no order, but warns of a FIFO queue. */
    enum Order { BY_KEY, NONE, UNSTATED, AS_QUEUE }

    record Options(int concurrency, Order order, long lease, double handlerTimeout, double grace,
        boolean untilEmpty, boolean slowDown, int batchMax, double batchWait, boolean narrow) { }

    private enum State { RUNNING, STOPPING, ENDED }

    final Options options;
    final Leases leases;
    final Settler settler;
    final Pace pace;
    /** A worker that follows the queue's kind is ordered until the broker refuses that. */
    volatile boolean isOrdered;
    private final Invoker invoker;
    private final Judge judge = new Judge(this);
    private final Receiver receiver;
    private final ExecutorService tasks = Threads.growing("worker", true);
    // Daemons, since a handler that hangs must not block the exit.
    private final ExecutorService handlers = Threads.growing("handler", true);
    /** Oldest first. Only the last can be filling. */
    private final List<Batch> batches = new ArrayList<>();
    private volatile State state = State.RUNNING;
    private volatile boolean isPaused;
    private double graceEnds = Time.NEVER;
    private Throwable failure;

    Pool(Leases leases, Options options, Invoker invoker) {
        this.leases = leases;
        this.options = options;
        this.invoker = invoker;
        isOrdered = options.order == Order.BY_KEY || options.order == Order.AS_QUEUE;
        pace = new Pace(leases.path(), options.slowDown);
        settler = new Settler(this);
        receiver = new Receiver(this, leases);
    }

    /** Works until a stop is complete. Returns the error that caused it, or null. */
    synchronized Throwable run() {
        // With the broker away, a stop waits no longer than a lease lasts.
        double patience = Math.min(options.lease, leases.transport().settings.timeout());
        double giveUp = Time.NEVER;
        try {
            spawn(receiver::run);
            while (!hasEnded()) {
                double due = review(Time.now());
                if (isStopping()) {
                    if (batches.stream().allMatch(batch -> batch.isDecided)) {
                        if (leased().findAny().isEmpty() && receiver.hasEnded()) {
                            break;
                        }
                        giveUp = Math.min(giveUp, Time.now() + patience);
                    }
                    if (Time.now() >= giveUp) {
                        break;
                    }
                    due = Math.min(Math.min(due, giveUp), receiver.endPoll());
                }
                await(due);
            }
        } catch (InterruptedException | RuntimeException | Error e) {
            fail(e);
        }

        end();
        invoker.log.flush();
        return failure;
    }

    /** Ends the worker now. Leases that are not settled run out by themselves. */
    synchronized void end() {
        if (!hasEnded()) {
            warnOfLeftovers(leased().count());
            state = State.ENDED;
            batches.forEach(batch -> batch.cancel(Settlement.RELEASE));
            tasks.shutdownNow();
            handlers.shutdown();
            notifyAll();
        }
    }

    private void warnOfLeftovers(long unsettled) {
        if (unsettled > 0) {
            leases.warn("stopped", unsettled + " are unsettled");
        }
        if (!receiver.hasEnded()) {
            receiver.warnOfLeases("no node responded in time");
        }
    }

    synchronized void stop(double grace) {
        state = hasEnded() ? State.ENDED : State.STOPPING;
        graceEnds = Math.min(graceEnds, Time.now() + grace);
        for (Batch batch : batches) {
            if (!batch.isDecided && batch.isExiting()) {
                judge.decide(batch, EXITED);
            }
        }
        notifyAll();
    }

    /** Stops the worker because of a permanent error. */
    synchronized void fail(Throwable error) {
        if (failure == null && !hasEnded()) {
            // The cause says more than that the outcome is unknown.
            failure = error instanceof OutcomeUnknown ? error.getCause() : error;
            Log.write(Level.ERROR, "the worker of " + leases.path() + " stops: " + failure);
        }
        stop(options.grace);
    }

    synchronized void setPaused(boolean value) {
        isPaused = value;
        notifyAll();
    }

    boolean isPaused() {
        return isPaused;
    }

    boolean isStopping() {
        return state != State.RUNNING;
    }

    boolean hasEnded() {
        return state == State.ENDED;
    }

    synchronized boolean isIdle() {
        return batches.stream().allMatch(Batch::isOver);
    }

    synchronized Worker.Counts counts() {
        return settler.counts();
    }

    /** A close waits for the handlers, so one of them would wait for itself. */
    synchronized void refuseHandler() {
        if (batches.stream().anyMatch(batch -> batch.thread == Thread.currentThread())) {
            throw new IllegalStateException(
                "a handler cannot close its client or worker; stop the worker");
        }
    }

    /** Waits for a change, or until the time. */
    synchronized void await(double until) throws InterruptedException {
        TimeUnit.NANOSECONDS.timedWait(this, Time.nanosUntil(Math.min(until, Time.now() + 60)));
    }

    void spawn(Time.Wait task) {
        if (hasEnded()) {
            return;
        }
        tasks.execute(() -> {
            try {
                task.run();
            } catch (InterruptedException | RuntimeException | Error e) {
                fail(e);
            }
        });
    }

    /** The caller holds the monitor. */
    Stream<Job> leased() {
        return batches.stream().flatMap(batch -> batch.jobs.stream()).filter(Job::isLeased);
    }

    /** The batch that takes further messages. */
    synchronized Optional<Batch> filling(double now) {
        if (batches.isEmpty()) {
            return Optional.empty();
        }
        return Optional.of(batches.get(batches.size() - 1)).filter(last -> last.isFilling(now));
    }

    /** How many messages a receive may ask for. */
    synchronized int room() {
        int takenSlots = (int) batches.stream().filter(Batch::holdsSlot).count();
        int inFreeSlots = Math.max(options.concurrency - takenSlots, 0) * options.batchMax;
        int inFilling =
            filling(Time.now()).map(batch -> options.batchMax - batch.jobs.size()).orElse(0);

        // A response can have several messages of a key, which must stay in one batch.
        if (isOrdered && options.batchMax > 1) {
            return inFilling > 0 ? inFilling : Math.min(inFreeSlots, options.batchMax);
        }
        return Math.min(inFilling + inFreeSlots, Leases.RECEIPTS_MAX);
    }

    /** Takes the messages of a receive that was sent at this time. */
    synchronized void add(List<Message> messages, double sent) {
        double now = Time.now();
        Batch batch = filling(now).orElse(null);
        for (Message message : messages) {
            if (batch == null) {
                batch = new Batch(now + options.batchWait);
                batches.add(batch);
            }

            batch.jobs.add(new Job(message, batch, sent));
            if (batch.jobs.size() == options.batchMax) {
                batch.stopFilling(now);
                batch = null;
            }
        }
        notifyAll();
    }

    /** Lets the batch that is filling start as it is. */
    synchronized void stopFilling() {
        double now = Time.now();
        filling(now).ifPresent(batch -> batch.stopFilling(now));
        notifyAll();
    }

    /** Makes the application's call the verdict of those messages whose handlers are running. */
    synchronized void takeOwnVerdict(Settlement how, Set<String> receipts) {
        for (Batch batch : batches) {
            for (Job job : batch.jobs) {
                if (batch.isRunning() && job.isHeld() && receipts.contains(job.message.receipt())) {
                    settler.leaveToApplication(job, how);
                }
            }
        }
    }

    /** Gives up the whole batch of a message whose lease has ended. */
    synchronized void lose(Job job, String why) {
        leases.warn("lost a lease of", why);
        job.endLease();

        Batch batch = job.batch;
        batch.cancel(Settlement.RELEASE);
        if (!batch.isRunning() || batch.jobs.stream().noneMatch(Job::isHeld)) {
            judge.decide(batch, Settlement.RELEASE);
        }
        notifyAll();
    }

    /** Starts whatever is due. Returns when to look again. */
    private double review(double now) {
        double due = Time.NEVER;
        for (Batch batch : batches) {
            due = Math.min(due, reviewLeases(batch, now));
        }
        startHandlers(now);
        for (Batch batch : batches) {
            due = Math.min(due, reviewCall(batch, now));
        }
        if (batches.removeIf(Batch::isOver)) {
            notifyAll();
        }

        // Without room no receive leaves, as when the batch of these acks also has nacks.
        if (settler.hasAcks() && (!receiver.takesAcks() || room() == 0)) {
            settler.startAcks();
        }
        settler.startVerdicts();
        due = Math.min(due, settler.startExtension(now));

        double stuckAt = stuckAt();
        if (now >= stuckAt) {
            fail(new HandlersStuck(leases.path()));
            return now;
        }
        return Math.min(due, stuckAt);
    }

    /** Gives up the leases that have run out. Returns when the next one does. */
    private double reviewLeases(Batch batch, double now) {
        double due = Time.NEVER;
        for (Job job : batch.jobs) {
            double leaseEnds = job.renewed + options.lease;
            if (job.isHeld() && now >= leaseEnds) {
                lose(job, "it could not be extended in time");
            } else if (job.isHeld()) {
                due = Math.min(due, leaseEnds);
            }
        }
        return due;
    }

    /** Cancels or gives up a call whose time is over. Returns when to look again. */
    private double reviewCall(Batch batch, double now) {
        if (batch.isDecided) {
            return Time.NEVER;
        }

        double timeEnds = batch.since + options.handlerTimeout;
        if (batch.isWaiting()) {
            if (isStopping() || isPaused || now >= timeEnds) {
                judge.decide(batch, Settlement.RELEASE);
                return Time.NEVER;
            }
            return batch.isFilling(now) ? batch.since : timeEnds;
        }

        if (!batch.isCancelled()) {
            if (now >= timeEnds) {
                timeOut(batch);
            } else if (now >= graceEnds) {
                batch.cancel(batch.isExiting() ? EXITED : Settlement.RELEASE);
            } else {
                return Math.min(timeEnds, graceEnds);
            }
        }

        if (now < batch.partingDue) {
            return batch.partingDue;
        }
        judge.decide(batch, batch.parting);
        return Time.NEVER;
    }

    private void timeOut(Batch batch) {
        BigDecimal seconds = BigDecimal.valueOf(options.handlerTimeout).stripTrailingZeros();
        String reason = "the handler timed out after " + seconds.toPlainString() + " s";
        leases.warn("cancelling a handler of", reason);

        batch.hasTimedOut = true;
        batch.cancel(Settlement.nack(null, reason));
        pace.failed(batch.part);
    }

    /** When to give up on handlers that keep every slot from other messages. */
    private double stuckAt() {
        if (isStopping() || room() > 0 || leased().anyMatch(Job::isSettling)) {
            return Time.NEVER;
        }
        return batches.stream().filter(Batch::isRunning).mapToDouble(batch -> batch.since)
            .max().orElse(Time.NEVER)
            + options.handlerTimeout + Math.max(options.grace, Batch.WIND_DOWN_SECONDS);
    }

    private void startHandlers(double now) {
        if (isStopping() || isPaused || batches.stream().noneMatch(Batch::isWaiting)) {
            return;
        }

        List<Batch> running = batches.stream().filter(Batch::isRunning).toList();
        var busyKeys = new HashSet<Optional<String>>();
        if (isOrdered) {
            running.forEach(batch -> batch.addBusyKeys(busyKeys));
        }

        // A poll that was meant to fill a batch can return after that has taken the last slot.
        int freeSlots = options.concurrency - running.size();
        for (Batch batch : batches) {
            boolean isReady = batch.isWaiting() && !batch.isFilling(now);
            if (freeSlots == 0 || !isReady || batch.hasAnyKey(busyKeys)) {
                continue;
            }

            freeSlots--;
            if (isOrdered) {
                batch.addBusyKeys(busyKeys);
            }
            startCall(batch, now);
        }
    }

    private void startCall(Batch batch, double now) {
        batch.stage = Stage.RUNNING;
        batch.since = now;
        List<Job> part = batch.part;
        handlers.execute(() -> handle(batch, Job.messages(part)));
    }

    private void handle(Batch batch, List<Message> messages) {
        synchronized (this) {
            batch.thread = Thread.currentThread();
            if (batch.isCancelled()) {
                batch.thread.interrupt();
            }
        }

        // Stays if even describing the failure fails.
        var outcome = new Outcome(Settlement.nack(null, null), true);
        try {
            outcome = invoker.call(messages, () -> atStake(batch));
        } finally {
            finish(batch, outcome);
        }
    }

    private synchronized Optional<List<Message>> atStake(Batch batch) {
        return judge.atStake(batch);
    }

    private synchronized void finish(Batch batch, Outcome outcome) {
        batch.stage = Stage.RETURNED;
        batch.thread = null;
        notifyAll();

        // A cancelled handler that returns has not necessarily done its work.
        if (batch.isCancelled()) {
            if (!batch.hasTimedOut) {
                pace.restore();
            }
            judge.decide(batch, batch.parting);
            return;
        }

        judge.apply(batch, outcome);
        List<Job> held = batch.narrowing == null ? List.of() : Job.held(batch.jobs);
        if (held.isEmpty()) {
            batch.isDecided = true;
        } else if (isStopping() || isPaused) {
            judge.decide(batch, Settlement.RELEASE);
        } else {
            batch.part = batch.narrowing.nextPart(held, isOrdered);
            startCall(batch, Time.now());
        }
    }
}
