package millrace

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// pool is a running worker. One goroutine owns its state. Requests and handlers run in others,
// and send it a function that applies their result. After each change, review starts what is due.
type pool struct {
	*Worker
	leases     leases
	polls      *pollLine
	requestCtx context.Context
	handlerCtx context.Context
	results    chan func()
	requests   sync.WaitGroup

	now, next time.Time // Of this review and the next.
	giveUpAt  time.Time
	err       *Error

	batches   []*batch // Oldest first.
	jobs      []*job   // Those that are leased.
	acks      []*job   // Those that wait for a request.
	acking    bool
	verdicts  []*job // The releases, nacks and rejects that wait for a request, oldest first.
	sending   bool   // A request for some of those is in flight.
	receiver  receiver
	extension activity
	slowdown  slowdown

	isOrdered bool // It ends if the worker follows the kind, and the queue is not FIFO.
	isPaused  bool // As of this review.

	hasLoggedHeldBack bool
	hasLoggedDisorder bool
}

// activity is a kind of request of which one is in flight at a time.
type activity struct {
	busy      bool
	failures  int
	notBefore time.Time
}

func runPool(ctx context.Context, w *Worker) *Error {
	client, t := w.queue.client, w.queue.client.transport
	requestCtx, endRequests := context.WithCancel(client.ctx)
	marked := context.WithValue(valuesOf{ctx}, handlerKey{client}, true)
	handlerCtx, endHandlers := context.WithCancel(marked)
	p := &pool{
		Worker: w, requestCtx: requestCtx, handlerCtx: handlerCtx, results: make(chan func()),
		// A frozen node must leave time to try the others before a lease ends.
		leases: leases{
			t, w.queue.path, least(t.config.RequestTimeout, w.options.Lease/6), &w.health,
		},
		polls: t.newPollLine(w.stopped),
	}
	p.isOrdered = w.options.Ordered || p.followsKind()
	defer func() {
		client.openVerdicts.withdraw(w.queue.path, p.jobs)
		endHandlers()
		endRequests()
		p.requests.Wait()
		p.polls.conns.close()
	}()
	done, closing := ctx.Done(), client.closing
	for requestCtx.Err() == nil {
		if isClosed(done) {
			w.stop(w.options.Grace, "its context ended")
			done, closing = nil, nil
		} else if isClosed(closing) {
			w.stop(w.options.Grace, "the client was closed")
			w.stop(client.graceMax, "the client was closed")
			done, closing = nil, nil
		}
		if p.review(); p.isFinished() {
			return p.err
		}
		timer := time.NewTimer(time.Until(p.next))
		select {
		case apply := <-p.results:
			apply()
			p.applyReady()
		case <-timer.C:
		case <-w.wake:
		case <-done:
		case <-closing:
		case <-requestCtx.Done():
		}
		timer.Stop()
	}
	return closedError()
}

// applyReady lets results that arrive together share a review, and their acks a request.
func (p *pool) applyReady() {
	for {
		select {
		case apply := <-p.results:
			apply()
		default:
			return
		}
	}
}

// spawn runs a request in the background, and what that returns on the pool's goroutine.
func (p *pool) spawn(request func(context.Context) (apply func())) {
	p.requests.Add(1)
	go func() {
		defer p.requests.Done()
		p.report(request(p.requestCtx))
	}()
}

func (p *pool) report(apply func()) {
	if p.requestCtx.Err() != nil {
		return
	}
	select {
	case p.results <- apply:
	case <-p.requestCtx.Done():
	}
}

// reached reports whether a time has come. If not, the next review will be no later.
func (p *pool) reached(at time.Time) bool {
	if at.After(p.now) && at.Before(p.next) {
		p.next = at
	}
	return !at.After(p.now)
}

func (p *pool) fail(err *Error) {
	setDefault(&p.err, err)
	p.Stop(p.options.Grace)
}

func (p *pool) warn(message string, reason any) {
	p.leases.transport.log.warn(p.queue.name, message, "queue", p.queue.name, "reason", reason)
}

func (p *pool) isStopping() bool { return p.state.Load() != working }

func (p *pool) followsKind() bool {
	return p.takesBatches && !p.options.Ordered && !p.options.Unordered
}

func (p *pool) review() {
	graceEnds, isStopped := p.stopState()
	p.now = time.Now()
	p.next = p.now.Add(time.Minute)
	if isStopped && p.reached(graceEnds) {
		p.state.Store(cancelling)
	} else if isStopped {
		p.state.Store(draining)
	}
	p.isPaused = p.Paused()

	for _, j := range p.jobs {
		p.reviewLease(j)
	}
	for _, b := range p.batches {
		p.reviewBatch(b)
	}
	p.jobs = filter(p.jobs, (*job).isLeased)
	p.batches = filter(p.batches, (*batch).isAlive)

	p.startHandlers()
	p.receiveIfDue()
	p.ackIfDue()
	p.sendVerdictsIfDue()
	p.extendIfDue()
	if !p.isStopping() && p.isStuck() {
		p.fail(failure(ErrHandlersStuck, "the handlers of %s ignore their context", p.queue.path))
	}
}

func (p *pool) isStuck() bool {
	for _, j := range p.jobs {
		if j.isSettling() {
			return false
		}
	}

	var latest time.Time
	for _, b := range p.batches {
		if b.handler == unstarted && !b.isBlocked {
			return false
		}
		if b.isRunning() && b.since.After(latest) {
			latest = b.since
		}
	}
	return !latest.IsZero() && p.freeSlots() <= 0 &&
		p.reached(latest.Add(p.options.HandlerTimeout).Add(greatest(p.options.Grace, windDown)))
}

func (p *pool) isFinished() bool {
	if !p.isStopping() {
		return false
	}
	// A handler that has settled its own messages has its grace too.
	for _, b := range p.batches {
		if b.handler == running {
			return false
		}
	}

	leased := filter(p.jobs, (*job).isLeased)
	receiving := p.receiver.busy || p.receiver.mayHoldLeases
	if len(leased) == 0 && !receiving {
		return true
	}
	isHeld := func(j *job) bool { return j.lease == held }
	if p.giveUpAt.IsZero() && len(filter(leased, isHeld)) == 0 {
		// With the broker away, a stop waits no longer than a lease lasts.
		p.giveUpAt = p.now.Add(least(p.options.Lease, p.leases.transport.config.Timeout))
	}
	if p.giveUpAt.IsZero() || !p.reached(p.giveUpAt) {
		return false
	}
	if len(leased) > 0 {
		p.warn("gave up settling", fmt.Sprint(len(leased), " messages are not settled"))
	}
	if receiving {
		p.warnOfLeases("no node responded in time")
	}
	return true
}

func has[T any](items []T, matches func(T) bool) bool {
	for _, item := range items {
		if matches(item) {
			return true
		}
	}
	return false
}

func filter[T any](items []T, keep func(T) bool) (kept []T) {
	for _, item := range items {
		if keep(item) {
			kept = append(kept, item)
		}
	}
	return kept
}
