package millrace;

import java.lang.System.Logger.Level;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.EnumSet;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.TimeUnit;
import millrace.Job.Lease;
import millrace.Job.Stage;
import millrace.MillraceException.HandlersStuck;
import millrace.MillraceException.OutcomeUnknown;

/**
 * The messages of a running worker: it starts and cancels their handlers, and extends and settles
 * their leases. Its monitor guards all state, and is never held during a request or a handler.
 * {@link #review} makes all decisions that depend on time, and runs after every change.
 */
final class Pool {
    /** How long the message of a cancelled handler stays leased, so that it can return first. */
    private static final double WIND_DOWN_SECONDS = 5;
    /** After a release, the message would end the next process too, and never be dead-lettered. */
    private static final Settlement EXITED = Settlement.nack(null, "the handler called exit");

    record Options(int concurrency, boolean isOrdered, long lease, double handlerTimeout,
        double grace, boolean untilEmpty) { }

    private enum State { RUNNING, STOPPING, ENDED }

    /** The requests of which one at a time is in flight. */
    private enum Duty { ACK, VERDICT, EXTEND }

    final Options options;
    final Leases leases;
    private final Invoker invoker;
    private final Receiver receiver;
    private final ExecutorService tasks = Threads.growing("worker", true);
    // Daemons, since a handler that hangs must not block the exit.
    private final ExecutorService handlers = Threads.growing("handler", true);
    private final List<Job> jobs = new ArrayList<>();
    private final List<Job> acks = new ArrayList<>();
    /** The releases, nacks and rejects that wait for a request, oldest first. */
    private final Map<Settlement, List<Job>> verdicts = new LinkedHashMap<>();
    private final Set<Duty> inFlight = EnumSet.noneOf(Duty.class);
    private volatile State state = State.RUNNING;
    private double graceEnds = Time.NEVER;
    private Throwable failure;

    Pool(Leases leases, Options options, Invoker invoker) {
        this.leases = leases;
        this.options = options;
        this.invoker = invoker;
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
                    List<Job> leased = leased();
                    if (leased.isEmpty() && receiver.hasEnded()) {
                        break;
                    }
                    if (leased.stream().allMatch(Job::isSettling)) {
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
            warnOfLeftovers(leased().size());
            state = State.ENDED;
            jobs.forEach(Job::cancel);
            tasks.shutdownNow();
            handlers.shutdown();
            notifyAll();
        }
    }

    private void warnOfLeftovers(int unsettled) {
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
        for (Job job : jobs) {
            if (job.lease == Lease.HELD && job.isExiting()) {
                settle(job, EXITED);
            }
        }
        notifyAll();
    }

    boolean isStopping() {
        return state != State.RUNNING;
    }

    synchronized boolean isIdle() {
        return jobs.stream().noneMatch(Job::holdsSlot);
    }

    /** A close waits for the handlers, so one of them would wait for itself. */
    synchronized void refuseHandler() {
        if (jobs.stream().anyMatch(job -> job.thread == Thread.currentThread())) {
            throw new IllegalStateException(
                "a handler cannot close its client or worker; stop the worker");
        }
    }

    boolean hasEnded() {
        return state == State.ENDED;
    }

    /** Waits for a change, or until the time. */
    synchronized void await(double until) throws InterruptedException {
        TimeUnit.NANOSECONDS.timedWait(this, Time.nanosUntil(Math.min(until, Time.now() + 60)));
    }

    /** A message whose ack can go with the receive no longer counts. */
    synchronized int freeSlots() {
        int taken = (int) jobs.stream().filter(Job::holdsSlot).count();
        return options.concurrency - taken + acks.size();
    }

    synchronized List<Job> takeAcks() {
        List<Job> taken = List.copyOf(acks);
        acks.clear();
        return taken;
    }

    /** Takes the response to a receive that was sent at this time, with these acks. */
    synchronized void received(
            List<Message> messages, double sent, List<Job> carried, Map<String, String> failed) {
        var again = new ArrayList<Job>();
        for (Job job : carried) {
            String code = failed.get(job.message.receipt());
            if (code == null) {
                job.endLease();
            } else if (Leases.isLost(code)) {
                lose(job, "it ended before the ack");
            } else {
                again.add(job);
            }
        }
        repeatAcks(again);
        messages.forEach(message -> jobs.add(new Job(message, sent)));
        notifyAll();
    }

    synchronized void repeatAcks(List<Job> unconfirmed) {
        if (!unconfirmed.isEmpty()) {
            spawn(() -> send(unconfirmed, Settlement.ACK, true, () -> { }));
        }
    }

    private void spawn(Time.Wait task) {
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

    /** Stops the worker because of a permanent error. */
    synchronized void fail(Throwable error) {
        if (failure == null && !hasEnded()) {
            // The cause says more than that the outcome is unknown.
            failure = error instanceof OutcomeUnknown ? error.getCause() : error;
            Log.LOGGER.log(Level.ERROR, "the worker of " + leases.path() + " stops: " + failure);
        }
        stop(options.grace);
    }

    private List<Job> leased() {
        return jobs.stream().filter(Job::isLeased).toList();
    }

    /** Starts whatever is due. Returns when to look again. */
    private double review(double now) {
        startHandlers(now);
        double due = Time.NEVER;
        for (Job job : jobs) {
            due = Math.min(due, review(job, now));
        }
        if (jobs.removeIf(job -> !job.holdsSlot())) {
            notifyAll();
        }
        if (!acks.isEmpty() && !receiver.takesAcks() && inFlight.add(Duty.ACK)) {
            List<Job> batch = takeAcks();
            spawn(() -> send(batch, Settlement.ACK, false, () -> inFlight.remove(Duty.ACK)));
        }
        // One request at a time, since more could starve the extensions under a rate limit.
        if (!verdicts.isEmpty() && inFlight.add(Duty.VERDICT)) {
            // Releases go first: they share one request, and cost an attempt if a stop gives up.
            Settlement next = verdicts.containsKey(Settlement.RELEASE)
                ? Settlement.RELEASE : verdicts.keySet().iterator().next();
            List<Job> batch = verdicts.remove(next);
            spawn(() -> send(batch, next, false, () -> inFlight.remove(Duty.VERDICT)));
        }
        if (!inFlight.contains(Duty.EXTEND)) {
            if (now >= extensionDue()) {
                inFlight.add(Duty.EXTEND);
                spawn(this::extend);
            } else {
                due = Math.min(due, extensionDue());
            }
        }
        if (now >= stuckAt()) {
            fail(new HandlersStuck(leases.path()));
            return now;
        }
        return Math.min(due, stuckAt());
    }

    private double review(Job job, double now) {
        if (job.lease != Lease.HELD) {
            return Time.NEVER;
        }
        double leaseEnds = job.renewed + options.lease;
        double timeEnds = job.since + options.handlerTimeout;
        if (now >= leaseEnds) {
            lose(job, "it could not be extended in time");
            return Time.NEVER;
        }
        if (job.isRunning() && job.parting == null && now >= Math.min(timeEnds, graceEnds)) {
            job.parting = now >= timeEnds ? timedOut()
                : job.isExiting() ? EXITED : Settlement.RELEASE;
            job.partingDue = now + WIND_DOWN_SECONDS;
            job.cancel();
        }
        double due = job.parting != null ? job.partingDue
            : isStopping() && !job.isRunning() ? now : Math.min(timeEnds, graceEnds);
        if (now >= due) {
            settle(job, job.parting != null ? job.parting : Settlement.RELEASE);
            return Time.NEVER;
        }
        return Math.min(due, leaseEnds);
    }

    private Settlement timedOut() {
        BigDecimal seconds = BigDecimal.valueOf(options.handlerTimeout).stripTrailingZeros();
        String reason = "the handler timed out after " + seconds.toPlainString() + " s";
        leases.warn("cancelling a handler of", reason);
        return Settlement.nack(null, reason);
    }

    private double extensionDue() {
        return jobs.stream().filter(Job::isLeased).mapToDouble(job -> job.renewed)
            .min().orElse(Time.NEVER) + options.lease / 3.0;
    }

    /** When to give up on handlers that keep every slot from other messages. */
    private double stuckAt() {
        if (isStopping() || freeSlots() > 0 || jobs.stream().anyMatch(Job::isSettling)) {
            return Time.NEVER;
        }
        return jobs.stream().filter(Job::isRunning).mapToDouble(job -> job.since)
            .max().orElse(Time.NEVER)
            + options.handlerTimeout + Math.max(options.grace, WIND_DOWN_SECONDS);
    }

    private void startHandlers(double now) {
        // The broker frees a key when its lease ends, although a cancelled handler may still run.
        // Messages that a subscription delivered without a key are ordered too, under its name.
        var busy = new HashSet<Optional<String>>();
        for (Job job : jobs) {
            if (job.isRunning() && (job.message.key().isPresent() || job.message.isCancelled)) {
                busy.add(job.message.key());
            }
        }
        for (Job job : jobs) {
            Optional<String> key = job.message.key();
            boolean isFresh = job.lease == Lease.HELD && now < job.renewed + options.lease;
            if (isStopping() || job.stage != Stage.WAITING || !isFresh
                    || options.isOrdered && busy.contains(key)) {
                continue;
            }
            job.stage = Stage.RUNNING;
            job.since = now;
            if (key.isPresent()) {
                busy.add(key);
            }
            handlers.execute(() -> handle(job));
        }
    }

    private void handle(Job job) {
        synchronized (this) {
            job.thread = Thread.currentThread();
            if (job.message.isCancelled) {
                job.thread.interrupt();
            }
        }
        // Stays if even describing the failure fails.
        Settlement outcome = Settlement.nack(null, null);
        try {
            outcome = invoker.call(job.message);
        } finally {
            finish(job, outcome);
        }
    }

    private synchronized void finish(Job job, Settlement outcome) {
        job.stage = Stage.RETURNED;
        job.thread = null;
        if (job.lease == Lease.HELD) {
            // A cancelled handler that returns has not necessarily done its work.
            settle(job, job.parting != null ? job.parting : outcome);
        }
        notifyAll();
    }

    private void lose(Job job, String why) {
        leases.warn("lost a lease of", why);
        job.endLease();
        job.cancel();
        notifyAll();
    }

    private void settle(Job job, Settlement how) {
        job.lease = Lease.SETTLING;
        if (how.equals(Settlement.ACK)) {
            acks.add(job);
        } else {
            verdicts.computeIfAbsent(how, key -> new ArrayList<>()).add(job);
        }
    }

    /** Settles the jobs, and runs {@code then} under the monitor. */
    private void send(List<Job> batch, Settlement how, boolean inDoubt, Runnable then) {
        var retries = new Retries(Time.NEVER, true);
        retries.inDoubt = inDoubt;
        try {
            Map<String, String> lost = leases.settle(how, Job.receipts(batch), retries);
            if (!lost.isEmpty() && (how.equals(Settlement.ACK) || !retries.inDoubt)) {
                leases.warn("lost a lease of", "it ended before the " + how.verb());
            }
        } catch (InterruptedException | RuntimeException | Error e) {
            // Before the leases end, which could complete a stop without the error.
            fail(e);
        }
        synchronized (this) {
            batch.forEach(Job::endLease);
            then.run();
            notifyAll();
        }
    }

    /** Extends all leases. Each attempt takes the oldest of those that are held then. */
    private void extend() throws InterruptedException {
        for (int failures = 1; ; failures++) {
            double sent = Time.now();
            List<Job> held;
            synchronized (this) {
                // Unconfirmed acks can take the leases beyond the concurrency.
                held = leased().stream().sorted(Comparator.comparingDouble(job -> job.renewed))
                    .limit(Leases.RECEIPTS_MAX).toList();
            }
            try {
                if (!held.isEmpty()) {
                    var how = Settlement.extend(options.lease);
                    renew(held, leases.attempt(how, Job.receipts(held), false), sent);
                }
            } catch (MillraceException error) {
                if (!error.isTransient) {
                    fail(error);
                }
            }
            synchronized (this) {
                if (Time.now() < extensionDue()) {
                    inFlight.remove(Duty.EXTEND);
                    notifyAll();
                    return;
                }
            }
            Thread.sleep((long) (1000 * Math.min(Time.backoff(failures), options.lease / 12.0)));
        }
    }

    private synchronized void renew(List<Job> held, Map<String, String> failed, double sent) {
        for (Job job : held) {
            String code = failed.get(job.message.receipt());
            // If it is being settled, that request reports the loss or has caused it.
            if (code == null || Leases.isLost(code) && job.isSettling()) {
                job.renewed = sent;
            } else if (Leases.isLost(code) && job.isLeased()) {
                lose(job, code);
            }
        }
    }
}
