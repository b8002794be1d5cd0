package millrace

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// How long the message of a cancelled handler stays leased, so that the handler can return first.
const windDown = 5 * time.Second

// job is a message. It occupies a slot until its lease is over and its handler has returned.
type job struct {
	message      *Message
	receipt, key string    // Copies, since the handler may change its message.
	renewed      time.Time // When the request that set the lease was sent. It began no earlier.
	since        time.Time // When it arrived, and then when its handler started.

	handler handlerState
	lease   leaseState
	cancel  context.CancelFunc
	// How to settle it when its cancelled handler returns, and when to stop waiting for that.
	parting   verdict
	partingAt time.Time
	outcome   verdict // Set once it is settling.
}

type handlerState int

const (
	unstarted handlerState = iota
	running
	cancelled // It still runs, and its outcome will be ignored.
	returned
)

type leaseState int

const (
	held     leaseState = iota
	settling            // Its verdict waits for a request or a response.
	over
)

func (j *job) isLeased() bool  { return j.lease != over }
func (j *job) isRunning() bool { return j.handler == running || j.handler == cancelled }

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

	jobs      []*job
	acks      []*job // Those that wait for a request.
	acking    bool
	verdicts  []*job // The releases, nacks and rejects that wait for a request, oldest first.
	sending   bool   // A request for some of those is in flight.
	receiver  receiver
	extension activity

	hasLoggedHeldBack bool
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
	defer func() {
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

func (p *pool) review() {
	graceEnds, isStopped := p.stopState()
	p.now = time.Now()
	p.next = p.now.Add(time.Minute)
	if isStopped && p.reached(graceEnds) {
		p.state.Store(cancelling)
	} else if isStopped {
		p.state.Store(draining)
	}
	for _, j := range p.jobs {
		p.reviewJob(j)
	}
	p.jobs = filter(p.jobs, func(j *job) bool { return j.isLeased() || j.isRunning() })
	p.startHandlers()
	p.receiveIfDue()
	p.ackIfDue()
	p.sendVerdictsIfDue()
	p.extendIfDue()
	if !p.isStopping() && p.isStuck() {
		p.fail(failure(ErrHandlersStuck, "the handlers of %s ignore their context", p.queue.path))
	}
}

func (p *pool) reviewJob(j *job) {
	if j.lease != held {
		return
	}
	timedOut := p.reached(j.since.Add(p.options.HandlerTimeout))
	switch {
	case p.reached(j.renewed.Add(p.options.Lease)):
		p.lose(j, "it could not be extended in time")
	case j.handler == unstarted:
		if p.isStopping() || timedOut {
			p.settle(j, verdict{verb: "release"})
		}
	case j.handler == cancelled:
		if p.reached(j.partingAt) {
			p.settle(j, j.parting)
		}
	case timedOut:
		p.timeOut(j)
	case p.state.Load() == cancelling:
		p.dismiss(j, verdict{verb: "release"})
		j.cancel()
	}
}

// timeOut leaves the handler's context to its deadline, so that its error is DeadlineExceeded.
func (p *pool) timeOut(j *job) {
	reason := fmt.Sprint("the handler timed out after ", p.options.HandlerTimeout)
	p.warn("cancelling a handler", reason)
	p.dismiss(j, verdict{verb: "nack", Reason: reason})
}

func (p *pool) dismiss(j *job, parting verdict) {
	j.handler, j.parting, j.partingAt = cancelled, parting, p.now.Add(windDown)
	p.reached(j.partingAt)
}

func (p *pool) lose(j *job, why string) {
	j.lease = over
	p.warn("lost a lease", why)
	if j.isRunning() {
		j.handler = cancelled
		j.cancel()
	}
}

func (p *pool) startHandlers() {
	// The broker frees a key when its lease ends, although a cancelled handler may still run.
	// Messages that a subscription delivered without a key are ordered too, under its name.
	busy := map[string]bool{}
	for _, j := range p.jobs {
		if p.options.Ordered && j.isRunning() && (j.key != "" || j.handler == cancelled) {
			busy[j.key] = true
		}
	}
	for _, j := range p.jobs {
		if j.handler == unstarted && j.lease == held && !busy[j.key] {
			busy[j.key] = p.options.Ordered && j.key != ""
			p.start(j)
		}
	}
}

func (p *pool) start(j *job) {
	deadline := p.now.Add(p.options.HandlerTimeout)
	ctx, cancel := context.WithDeadline(WithTrace(p.handlerCtx, j.message.Trace), deadline)
	j.handler, j.since, j.cancel = running, p.now, cancel
	p.reached(deadline)
	go p.call(ctx, j.message, func(outcome verdict, late bool) {
		cancel()
		p.report(func() {
			if late && j.handler == running {
				p.timeOut(j) // It saw its deadline before a review did.
			}
			if j.handler == cancelled {
				outcome = j.parting // Returning does not mean that it has done its work.
			}
			if j.handler = returned; j.lease == held {
				p.settle(j, outcome)
			}
		})
	})
}

// freeSlots does not count a message whose ack can go with the receive.
func (p *pool) freeSlots() int { return p.options.Concurrency - len(p.jobs) + len(p.acks) }

func (p *pool) isStuck() bool {
	var latest time.Time
	for _, j := range p.jobs {
		if j.lease == settling {
			return false
		}
		if j.isRunning() && j.since.After(latest) {
			latest = j.since
		}
	}
	return !latest.IsZero() && p.freeSlots() <= 0 &&
		p.reached(latest.Add(p.options.HandlerTimeout).Add(greatest(p.options.Grace, windDown)))
}

func (p *pool) isFinished() bool {
	if !p.isStopping() {
		return false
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

func filter(jobs []*job, keep func(*job) bool) (kept []*job) {
	for _, j := range jobs {
		if keep(j) {
			kept = append(kept, j)
		}
	}
	return kept
}
