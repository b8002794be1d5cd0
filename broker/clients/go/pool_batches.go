package millrace

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// How long the messages of a cancelled handler stay leased, so that it can return first.
	windDown = 5 * time.Second
	// How long a batch in order waits for a receive that is due to end when the batch is.
	lastReceiveTime = 250 * time.Millisecond
)

// job is a message.
type job struct {
	message      *Message
	receipt, key string    // Copies, since the handler may change its message.
	renewed      time.Time // When the request that set the lease was sent. It began no earlier.
	batch        *batch

	isFirstAttempt bool
	calls          atomic.Pointer[ownCalls] // Those of its handler, once that has started.

	lease   leaseState
	outcome verdict // Set once it is settling.
	// The verdict that the application has given. Any goroutine may set it, through openVerdicts.
	ownVerb atomic.Pointer[string]
}

type leaseState int

const (
	held     leaseState = iota
	ackDue              // Its ack waits for a request.
	settling            // Its verdict waits for a response, or for a request unless it is an ack.
	over
)

func (j *job) isLeased() bool   { return j.lease != over }
func (j *job) isSettling() bool { return j.lease == ackDue || j.lease == settling }

// batch is the messages of one call. It occupies a slot until their leases are over and its
// handler has returned.
type batch struct {
	jobs       []*job    // Fixed once it has started.
	since      time.Time // When its first message arrived, and then when its handler started.
	isComplete bool      // It takes no more messages.
	isBlocked  bool      // It cannot start before another handler has returned.

	handler handlerState
	cancel  context.CancelFunc
	// How to settle it when its cancelled handler returns, and when to stop waiting for that.
	parting   verdict
	partingAt time.Time
}

type handlerState int

const (
	unstarted handlerState = iota
	running
	cancelled // It still runs, and its outcome will be ignored.
	returned  // Or it will never start.
)

func (b *batch) isRunning() bool { return b.handler == running || b.handler == cancelled }

func (b *batch) isAlive() bool { return b.handler != returned || b.has((*job).isLeased) }

// needsSlot ignores the messages whose acks can go with the next receive.
func (b *batch) needsSlot() bool {
	isUnsettled := func(j *job) bool { return j.lease == held || j.lease == settling }
	return b.handler != returned || b.has(isUnsettled)
}

func (b *batch) has(matches func(*job) bool) bool {
	for _, j := range b.jobs {
		if matches(j) {
			return true
		}
	}
	return false
}

func (p *pool) freeSlots() int {
	free := p.options.Concurrency
	for _, b := range p.batches {
		if b.needsSlot() {
			free--
		}
	}
	return free
}

// filling returns the batch that waits for more messages, or nil.
func (p *pool) filling() *batch {
	if len(p.batches) == 0 {
		return nil
	}
	if last := p.batches[len(p.batches)-1]; last.handler == unstarted && !last.isComplete {
		return last
	}
	return nil
}

func (p *pool) stopFilling() {
	if b := p.filling(); b != nil {
		b.isComplete = true
	}
}

// keepsResponsesWhole reports whether a response may have several messages of a key, in order.
func (p *pool) keepsResponsesWhole() bool { return p.isOrdered && p.options.Max > 1 }

// room is how many messages the next receive may bring.
func (p *pool) room() int {
	room := p.freeSlots() * p.options.Max
	nextBatchRoom := p.options.Max
	if b := p.filling(); b != nil {
		nextBatchRoom -= len(b.jobs)
		room += nextBatchRoom
	}

	switch {
	case p.slowdown.isActive():
		return least(room, 1)
	case p.keepsResponsesWhole():
		return least(room, nextBatchRoom)
	}
	return least(room, receiptsMax)
}

// admit puts the messages of a receive into batches.
func (p *pool) admit(messages []*Message, sent time.Time) {
	// A repeated receive returns what its first attempt has leased, whatever the room is now.
	if b := p.filling(); b != nil && p.isOrdered && len(b.jobs)+len(messages) > p.options.Max {
		b.isComplete = true
	}

	for _, message := range messages {
		b := p.filling()
		if b == nil {
			b = &batch{since: time.Now()}
			p.batches = append(p.batches, b)
		}

		j := &job{
			isFirstAttempt: message.ReceiveCount <= 1,
			message:        message,
			receipt:        message.Receipt,
			key:            message.Key,
			renewed:        sent,
			batch:          b,
		}
		p.jobs = append(p.jobs, j)
		b.jobs = append(b.jobs, j)
		b.isComplete = len(b.jobs) == p.options.Max
	}

	if p.slowdown.isActive() || (p.options.UntilEmpty && len(messages) == 0) {
		p.stopFilling()
	}
}

func (p *pool) reviewLease(j *job) {
	switch {
	case j.lease != held:
	case j.ownVerb.Load() != nil:
		j.lease = over
	case p.reached(j.renewed.Add(p.options.Lease)):
		p.lose(j, "it could not be extended in time")
	}
}

func (p *pool) reviewBatch(b *batch) {
	switch b.handler {
	case unstarted:
		waitEnds := b.since.Add(p.options.Wait).Add(p.options.HandlerTimeout)
		if p.isStopping() || p.isPaused || (p.reached(waitEnds) && b.isBlocked) {
			b.handler = returned
			p.conclude(b, verdict{verb: "release"})
		}
	case running:
		if p.reached(b.since.Add(p.options.HandlerTimeout)) {
			p.timeOut(b)
		} else if p.state.Load() == cancelling {
			p.dismiss(b, verdict{verb: "release"})
			b.cancel()
		}
	case cancelled:
		if p.reached(b.partingAt) {
			p.conclude(b, b.parting)
		}
	}
}

// timeOut leaves the handler's context to its deadline, so that its error is DeadlineExceeded.
func (p *pool) timeOut(b *batch) {
	reason := fmt.Sprint("the handler timed out after ", p.options.HandlerTimeout)
	p.warn("cancelling a handler", reason)
	p.dismiss(b, verdict{verb: "nack", Reason: reason})
	p.noteEnding(b, true)
}

func (p *pool) dismiss(b *batch, parting verdict) {
	b.handler = cancelled
	b.parting = parting
	b.partingAt = time.Now().Add(windDown)
	p.reached(b.partingAt)
}

// lose gives up a lease, and with it the batch: its other messages will be released.
func (p *pool) lose(j *job, why string) {
	j.lease = over
	if j.ownVerb.Load() != nil {
		return // That verdict has ended the lease.
	}
	p.warn("lost a lease", why)

	switch b := j.batch; b.handler {
	case unstarted:
		b.handler = returned
		p.conclude(b, verdict{verb: "release"})
	case running:
		p.dismiss(b, verdict{verb: "release"})
		b.cancel()
	}
}

func (p *pool) startHandlers() {
	startable := p.options.Concurrency
	busyKeys := map[string]bool{}
	for _, b := range p.batches {
		if b.isRunning() {
			startable--
			p.reserveKeys(b, busyKeys)
		}
	}

	hasBusyKey := func(j *job) bool { return busyKeys[j.key] }
	for _, b := range p.batches {
		if b.handler != unstarted {
			continue
		}

		b.isBlocked = startable <= 0 || b.has(hasBusyKey)
		p.reserveKeys(b, busyKeys)
		if !b.isBlocked && p.isDue(b) {
			startable--
			p.start(b)
		}
	}
}

// reserveKeys keeps later batches from overtaking this one. The broker frees a key when its lease
// ends, although the handler may still run. Messages that a subscription delivered without a key
// are ordered too, under its name, so they are held back once the broker may have freed that.
func (p *pool) reserveKeys(b *batch, busyKeys map[string]bool) {
	if !p.isOrdered {
		return
	}
	for _, j := range b.jobs {
		if j.key != "" || b.handler == cancelled || j.lease != held {
			busyKeys[j.key] = true
		}
	}
}

func (p *pool) isDue(b *batch) bool {
	if b.isComplete {
		return true
	}

	// A receive that outlasts this batch has asked only for its room. It would begin the next
	// batch with few messages of a key, whose leases then block the others.
	due := b.since.Add(p.options.Wait)
	latest := due.Add(least(lastReceiveTime, p.options.Wait))
	if p.isOrdered && p.receiver.busy && p.receiver.waitEnds.Before(latest) {
		due = latest
	}
	return p.reached(due)
}

func (p *pool) start(b *batch) {
	ctx := p.handlerCtx
	if !p.takesBatches {
		ctx = WithTrace(ctx, b.jobs[0].message.Trace)
	}
	deadline := p.now.Add(p.options.HandlerTimeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	p.reached(deadline)

	b.handler = running
	b.since = p.now
	b.cancel = cancel
	p.queue.client.openVerdicts.add(p.Worker, b.jobs)

	go p.call(ctx, b.jobs, func(end ending) {
		cancel()
		p.report(func() { p.finish(b, end) })
	})
}

// finish follows the end of a call.
func (p *pool) finish(b *batch, end ending) {
	if end.isLate && b.handler == running {
		p.timeOut(b) // It saw its deadline before a review did.
	}

	outcome := end.outcome
	if b.handler == cancelled {
		outcome = b.parting // Returning does not mean that it has done its work.
	} else {
		p.noteEnding(b, end.hasFailed)
	}

	b.handler = returned
	p.conclude(b, outcome)
}

// conclude settles the messages of a batch that have no verdict yet.
func (p *pool) conclude(b *batch, outcome verdict) {
	p.queue.client.openVerdicts.withdraw(p.queue.path, b.jobs)

	returnedKeys := map[string]bool{}
	for _, j := range b.jobs {
		verb := "release" // A lost lease has the same effect.
		if ownVerb := j.ownVerb.Load(); ownVerb != nil {
			verb = *ownVerb
			j.lease = over
		} else if j.lease == held && returnedKeys[j.key] {
			p.settle(j, verdict{verb: "release"})
		} else if j.lease == held {
			verb = outcome.verb
			p.settle(j, outcome)
		}

		// No message may overtake one with its key that returns to the queue.
		if p.isOrdered && (verb == "nack" || verb == "release") {
			returnedKeys[j.key] = true
		}
	}
}
