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

	receiveCount int
	calls        atomic.Pointer[ownCalls] // Those of its handler, once that has started.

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

// isOpen reports whether it still needs a verdict.
func (j *job) isOpen() bool { return j.lease == held && j.ownVerb.Load() == nil }

// comesBack reports whether it was nacked or released, or has lost its lease without a verdict.
func (j *job) comesBack() bool {
	verb := j.outcome.verb
	if ownVerb := j.ownVerb.Load(); ownVerb != nil {
		verb = *ownVerb
	}
	return verb == "nack" || verb == "release" || (verb == "" && j.lease == over)
}

// batch is the messages of one call, and of those that narrow it down. It occupies a slot until
// their leases are over and its handler has returned for the last time.
type batch struct {
	jobs       []*job    // Fixed once it has started.
	since      time.Time // When its first message arrived, and then when its latest call started.
	isComplete bool      // It takes no more messages.
	isBlocked  bool      // It cannot start before another handler has returned.

	part      []*job     // The messages of the latest call.
	narrowing *narrowing // Nil unless some messages needed another call.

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
	cancelled    // It still runs, and its outcome will be ignored.
	betweenParts // The next review starts another call, or ends the narrowing.
	returned     // Or it will never start.
)

func (b *batch) isRunning() bool { return b.handler == running || b.handler == cancelled }

func (b *batch) isAlive() bool { return b.handler != returned || has(b.jobs, (*job).isLeased) }

// needsSlot ignores the messages whose acks can go with the next receive.
func (b *batch) needsSlot() bool {
	isUnsettled := func(j *job) bool { return j.lease == held || j.lease == settling }
	return b.handler != returned || has(b.jobs, isUnsettled)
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

	if p.keepsResponsesWhole() {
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
			receiveCount: message.ReceiveCount,
			message:      message,
			receipt:      message.Receipt,
			key:          message.Key,
			renewed:      sent,
			batch:        b,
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
			p.abandon(b)
		}
	case betweenParts:
		p.continueNarrowing(b)
	case running:
		if p.reached(b.since.Add(p.options.HandlerTimeout)) {
			p.timeOut(b)
		} else if p.state.Load() == cancelling {
			p.dismiss(b, release)
			b.cancel()
		}
	case cancelled:
		if p.reached(b.partingAt) {
			p.conclude(b, b.parting)
		}
	}
}

// continueNarrowing hands over the next part of a batch, in the slot of the previous one.
func (p *pool) continueNarrowing(b *batch) {
	part := b.takeNextPart(p.isOrdered)
	if part == nil || p.isStopping() || p.isPaused {
		p.abandon(b)
		return
	}
	p.start(b, part)
}

// timeOut leaves the handler's context to its deadline, so that its error is DeadlineExceeded.
func (p *pool) timeOut(b *batch) {
	reason := fmt.Sprint("the handler timed out after ", p.options.HandlerTimeout)
	p.warn("cancelling a handler", reason)
	p.dismiss(b, verdict{verb: "nack", Reason: reason})
	p.noteFailure(b.part)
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
	case unstarted, betweenParts:
		p.abandon(b)
	case running:
		p.dismiss(b, release)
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

		b.isBlocked = startable <= 0 || has(b.jobs, hasBusyKey)
		p.reserveKeys(b, busyKeys)
		if !b.isBlocked && p.isDue(b) {
			startable--
			p.queue.client.openVerdicts.add(p.Worker, b.jobs)
			p.start(b, b.jobs)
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

func (p *pool) start(b *batch, part []*job) {
	ctx := p.handlerCtx
	if !p.takesBatches {
		ctx = WithTrace(ctx, part[0].message.Trace)
	}
	deadline := p.now.Add(p.options.HandlerTimeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	p.reached(deadline)

	b.handler = running
	b.since = p.now
	b.cancel = cancel
	b.part = part

	next := invocation{jobs: part, atStake: b.atStake(), canNarrow: p.canNarrow(b)}
	go p.call(ctx, next, func(end ending) {
		cancel()
		p.report(func() { p.finish(b, end) })
	})
}
