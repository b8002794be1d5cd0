package millrace

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

const defaultLease = 30 * time.Second

// WorkerOptions are the options of a worker. A field with its zero value gets the default.
type WorkerOptions struct {
	// Concurrency is the number of handlers at a time: 1 to 1000, by default 1.
	Concurrency int
	// Ordered handles one message of a key at a time. Set it for FIFO queues, and only for those.
	Ordered bool
	// Lease replaces the queue's visibility_seconds, and is extended while the handler runs. It
	// is 3 s to 12 h, by default 30 s, and is rounded up to seconds.
	Lease time.Duration
	// HandlerTimeout is when a handler is cancelled and its message nacked, by default after 1 h.
	HandlerTimeout time.Duration
	// Grace is how long handlers go on after a stop, by default 20 s. They are then cancelled, and
	// their messages released. A negative value means no grace.
	Grace time.Duration
	// UntilEmpty works until no message is ready and the worker holds none. It waits for ready
	// messages that a limit, a pause or a busy key holds back, if it may read the queue. It does
	// not wait for delayed messages, such as those of a retry, or for those of other consumers.
	UntilEmpty bool
	// OnError gets the errors and panics of the handler, instead of the log. See [ErrorFunc].
	OnError ErrorHandler
	// Unordered says that a FIFO queue's order is not needed. Without it or Ordered, a worker that
	// runs a FIFO queue concurrently logs a warning, and a batch worker follows the queue's kind.
	Unordered bool
	// DisableSlowdown keeps the full speed when the handler has failed for 10 messages in a row.
	// An outage of what the handler needs can then use up the attempts of all messages.
	DisableSlowdown bool
}

// BatchOptions are the options of a batch worker. A field with its zero value gets the default.
type BatchOptions struct {
	// WorkerOptions count batches in Concurrency, and apply HandlerTimeout to each call.
	WorkerOptions
	// Max is the most messages in a batch: 1 to 1000, by default 100.
	Max int
	// Wait is how long a batch waits for more after its first message, by default 1 s. A negative
	// value means no wait.
	Wait time.Duration
	// DisableNarrowing makes an error or a [Reject] the verdict of the whole batch, instead of
	// handing its messages over again in parts. See [BatchHandler].
	DisableNarrowing bool
}

func (o *BatchOptions) complete() *Error {
	setDefault(&o.Max, 100)
	setDefault(&o.Wait, time.Second)
	o.Wait = greatest(o.Wait, 0)
	if o.Max < 1 || o.Max > receiptsMax {
		return failure(ErrInvalidArgument, "Max must be from 1 to %d", receiptsMax)
	}
	return o.WorkerOptions.complete()
}

func (o *WorkerOptions) complete() *Error {
	setDefault(&o.Concurrency, 1)
	setDefault(&o.Lease, defaultLease)
	setDefault(&o.HandlerTimeout, time.Hour)
	setDefault(&o.Grace, 20*time.Second)
	switch {
	case o.Concurrency < 1 || o.Concurrency > receiptsMax:
		return failure(ErrInvalidArgument, "Concurrency must be from 1 to %d", receiptsMax)
	case o.Lease < 3*time.Second || o.Lease > 12*time.Hour:
		return failure(ErrInvalidArgument, "Lease must be from 3 s to 12 h")
	case o.HandlerTimeout < 0:
		return failure(ErrInvalidArgument, "HandlerTimeout cannot be negative")
	case o.Ordered && o.Unordered:
		return failure(ErrInvalidArgument, "Ordered and Unordered exclude each other")
	}
	o.Lease = time.Duration(seconds(o.Lease)) * time.Second
	return nil
}

// workerState only ever advances.
type workerState = int32

const (
	created    workerState = iota
	working                // It receives messages.
	draining               // It was stopped, and the handlers have their grace.
	cancelling             // The grace is over.
	ended
)

// health follows the outcomes of a worker's requests.
type health struct{ state atomic.Int32 }

const (
	untried = iota
	reachable
	unreachable
)

// pollSent counts only before the first outcome, since a frozen node accepts requests too.
func (h *health) pollSent() { h.state.CompareAndSwap(untried, reachable) }

func (h *health) finished(err *Error) {
	if err == nil || errors.Is(err, ErrRefused) {
		h.state.Store(reachable)
	} else {
		h.state.Store(unreachable)
	}
}

// Worker calls a handler for the messages of a queue. It runs once.
type Worker struct {
	queue        *Queue
	handler      BatchHandler // A single message is a batch of one.
	options      BatchOptions
	takesBatches bool
	state        atomic.Int32 // A workerState.
	paused       atomic.Bool
	health       health
	stopped      chan struct{} // Closed by the first stop.
	wake         chan struct{} // Notified by each stop, pause and resumption.

	acks, nacks, rejects atomic.Int64

	mu         sync.Mutex
	graceEnds  time.Time // Zero before the first stop.
	stopReason string    // Set once, before stopped is closed.
}

// Worker returns a worker for the queue. [Worker.Run] checks the options and starts it.
func (q *Queue) Worker(handler Handler, options WorkerOptions) *Worker {
	worker := q.newWorker(BatchOptions{WorkerOptions: options, Max: 1, Wait: -1})
	if handler != nil {
		worker.handler = func(ctx context.Context, messages []*Message) error {
			return handler(ctx, messages[0])
		}
	}
	return worker
}

// BatchWorker returns a worker whose handler takes several messages at once. It keeps the order of
// a FIFO queue unless Unordered is set: running batches share no key, and after a nack or release
// the batch's later messages with that key are released.
func (q *Queue) BatchWorker(handler BatchHandler, options BatchOptions) *Worker {
	worker := q.newWorker(options)
	worker.handler = handler
	worker.takesBatches = true
	return worker
}

func (q *Queue) newWorker(options BatchOptions) *Worker {
	return &Worker{
		queue: q, options: options, stopped: make(chan struct{}), wake: make(chan struct{}, 1),
	}
}

// Run works until ctx ends, [Worker.Stop] is called or the client is closed. It then gives the
// running handlers their grace, settles all messages, and returns nil.
//
// It waits out an absent broker. An error with a permanent cause stops it in the same way, and is
// returned. Only handlers that ignore their context outlive it. Workers that share ctx stop
// together.
func (w *Worker) Run(ctx context.Context) error {
	if !w.state.CompareAndSwap(created, working) {
		return failure(ErrInvalidArgument, "a worker runs only once")
	}
	err := w.run(ctx)
	w.state.Store(ended)
	log := w.queue.client.transport.log
	log.flush()
	if err != nil {
		log.out.Error("millrace: the worker failed", "queue", w.queue.name, "error", err)
		return err
	}
	log.out.Info("millrace: the worker stopped", "queue", w.queue.name, "reason", w.stopReason)
	return nil
}

func (w *Worker) run(ctx context.Context) *Error {
	if w.handler == nil {
		return failure(ErrInvalidArgument, "the handler is nil")
	}
	if err := w.options.complete(); err != nil {
		return err
	}
	if !w.queue.client.addTask() {
		return closedError()
	}
	defer w.queue.client.endTask()
	return runPool(ctx, w)
}

// Running reports whether [Worker.Run] has begun and not ended.
func (w *Worker) Running() bool {
	state := w.state.Load()
	return state != created && state != ended
}

// Connected reports whether the worker is running and the broker served its latest finished
// request, or its first long poll is still waiting. After an outage, it becomes true with the next
// response, which an idle worker gets within 20 s.
func (w *Worker) Connected() bool { return w.Running() && w.health.state.Load() == reachable }

// Pause keeps the worker from receiving and from starting handlers, and releases the messages that
// have not started. Running handlers go on. It returns at once, so a handler can call it.
func (w *Worker) Pause() {
	w.paused.Store(true)
	notify(w.wake)
}

// Resume ends a pause.
func (w *Worker) Resume() {
	w.paused.Store(false)
	notify(w.wake)
}

// Paused reports whether [Worker.Pause] was called, and [Worker.Resume] not since.
func (w *Worker) Paused() bool { return w.paused.Load() }

// Counts are the verdicts for a worker's messages, whether or not the broker has confirmed them.
// They include those that a handler gave itself, and the nack after HandlerTimeout.
type Counts struct{ Acks, Nacks, Rejects int64 }

// Counts returns the verdicts so far, also after the worker has ended.
func (w *Worker) Counts() Counts { return Counts{w.acks.Load(), w.nacks.Load(), w.rejects.Load()} }

func (w *Worker) count(verb string) {
	switch verb {
	case "ack":
		w.acks.Add(1)
	case "nack":
		w.nacks.Add(1)
	case "reject":
		w.rejects.Add(1)
	}
}

// Stop ends the receiving, and cancels the handlers that still run after grace. It returns at
// once, so a handler can call it. A later call can shorten the grace.
func (w *Worker) Stop(grace time.Duration) { w.stop(grace, "Stop was called") }

func (w *Worker) stop(grace time.Duration, reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	ends := time.Now().Add(grace)
	if w.graceEnds.IsZero() {
		w.stopReason = reason
		close(w.stopped)
	} else if w.graceEnds.Before(ends) {
		return
	}
	w.graceEnds = ends
	notify(w.wake)
}

func (w *Worker) stopState() (graceEnds time.Time, stopping bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.graceEnds, !w.graceEnds.IsZero()
}
