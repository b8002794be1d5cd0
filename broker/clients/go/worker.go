package millrace

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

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
}

func (o *WorkerOptions) complete() *Error {
	setDefault(&o.Concurrency, 1)
	setDefault(&o.Lease, 30*time.Second)
	setDefault(&o.HandlerTimeout, time.Hour)
	setDefault(&o.Grace, 20*time.Second)
	switch {
	case o.Concurrency < 1 || o.Concurrency > receiptsMax:
		return failure(ErrInvalidArgument, "Concurrency must be from 1 to %d", receiptsMax)
	case o.Lease < 3*time.Second || o.Lease > 12*time.Hour:
		return failure(ErrInvalidArgument, "Lease must be from 3 s to 12 h")
	case o.HandlerTimeout < 0:
		return failure(ErrInvalidArgument, "HandlerTimeout cannot be negative")
	}
	o.Lease = time.Duration(seconds(o.Lease)) * time.Second
	return nil
}

// Worker calls a handler for the messages of a queue. It runs once.
type Worker struct {
	queue   *Queue
	handler Handler
	options WorkerOptions
	started atomic.Bool
	stopped chan struct{} // Closed by the first stop.
	wake    chan struct{} // Notified by each stop.

	mu        sync.Mutex
	graceEnds time.Time // Zero before the first stop.
}

// Worker returns a worker for the queue. [Worker.Run] checks the options and starts it.
func (q *Queue) Worker(handler Handler, options WorkerOptions) *Worker {
	return &Worker{
		queue: q, handler: handler, options: options,
		stopped: make(chan struct{}), wake: make(chan struct{}, 1),
	}
}

// Run works until ctx ends, [Worker.Stop] is called or the client is closed. It then gives the
// running handlers their grace, settles all messages, and returns nil.
//
// It waits out an absent broker. An error with a permanent cause stops it in the same way, and is
// returned. Only handlers that ignore their context outlive it.
func (w *Worker) Run(ctx context.Context) error {
	if w.handler == nil {
		return failure(ErrInvalidArgument, "the handler is nil")
	}
	if w.started.Swap(true) {
		return failure(ErrInvalidArgument, "a worker runs only once")
	}
	if err := w.options.complete(); err != nil {
		return err
	}
	if !w.queue.client.addWorker() {
		return closedError()
	}
	defer w.queue.client.workers.Done()
	return runPool(ctx, w).orNil()
}

// Stop ends the receiving, and cancels the handlers that still run after grace. It returns at
// once, so a handler can call it. A later call can shorten the grace.
func (w *Worker) Stop(grace time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	ends := time.Now().Add(grace)
	if w.graceEnds.IsZero() {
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
