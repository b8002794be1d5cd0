package millrace

import "fmt"

var release = verdict{verb: "release"}

// finish follows the end of a call, and turns its outcome into verdicts.
func (p *pool) finish(b *batch, end ending) {
	if end.isLate && b.handler == running {
		p.timeOut(b) // It saw its deadline before a review did.
	}

	wasCancelled := b.handler == cancelled
	b.handler = returned
	if wasCancelled {
		p.conclude(b, b.parting) // Returning does not mean that it has done its work.
		return
	}

	p.judge(b, end)
	if b.narrowing != nil {
		b.handler = betweenParts
	}
}

// judge keeps an error or a rejection from the messages that it may not be about.
func (p *pool) judge(b *batch, end ending) {
	isRejection := end.outcome.verb == "reject"
	named := end.namedAmong(b.part)

	switch {
	case len(named) > 0 && len(b.part) > 1:
		p.rejectNamed(b, named, end.outcome)
	case (end.failure != nil || isRejection) && p.canNarrow(b) && has(b.part, (*job).isOpen):
		p.narrowDown(b, end)
	case end.failure != nil:
		p.nackFailed(b, end.outcome)
	case end.outcome.verb == "nack":
		// A retry asks for time, so the waiting parts get no call either.
		p.conclude(b, end.outcome)
		p.noteSuccess(b)
	default:
		p.give(b, b.part, end.outcome)
		p.noteSuccess(b)
	}
}

func (p *pool) canNarrow(b *batch) bool { return !p.options.DisableNarrowing && len(b.part) > 1 }

// atStake returns the messages that fail with the running call, unless it is narrowed down.
func (b *batch) atStake() []*job {
	// A retry may be on its last attempt, so it fails only alone.
	fails := func(j *job) bool { return j.isOpen() && (j.receiveCount == 1 || j == b.part[0]) }
	if b.isLastChance() && has(b.jobs, fails) {
		return filter(b.jobs, fails)
	}
	return b.part
}

func (p *pool) rejectNamed(b *batch, named []*job, rejection verdict) {
	p.give(b, named, rejection)
	setDefault(&b.narrowing, &narrowing{})
	b.narrowing.repeat(b.part)
	p.noteSuccess(b)
}

func (p *pool) narrowDown(b *batch, end ending) {
	if b.narrowing == nil {
		p.warnOfNarrowing(end)
		b.narrowing = &narrowing{}
	}

	// This releases the messages behind one that the handler has returned itself.
	p.give(b, nil, release)
	b.narrowing.halve(filter(b.part, (*job).isOpen))
	b.narrowing.failures++
}

func (p *pool) warnOfNarrowing(end ending) {
	reason := end.outcome.Reason
	if end.failure == nil {
		reason = "its rejection names no message"
	}

	args := []any{"queue", p.queue.name, "reason", reason}
	// A panic that needs several messages is logged nowhere else.
	if panicked, ok := end.failure.(*panicError); ok {
		args = append(args, "stack", string(panicked.stack))
	}
	p.leases.transport.log.warn(p.queue.name, "narrowing down a failed batch", args...)
}

func (p *pool) nackFailed(b *batch, nack verdict) {
	failed := b.atStake()
	if b.isLastChance() && len(failed) > 1 {
		const format = "over %d calls in a row have failed, so %d messages fail together"
		reason := fmt.Sprintf(format, narrowingFailuresMax, len(failed))
		p.warn("stopped narrowing down a batch", reason)
	}

	p.give(b, failed, nack)
	p.noteFailure(failed)
	if b.narrowing != nil {
		b.narrowing.failures++
	}
}

// noteSuccess follows a call that has neither failed nor timed out.
func (p *pool) noteSuccess(b *batch) {
	p.slowdown.reset()
	if b.narrowing != nil {
		b.narrowing.failures = 0
	}
}

// abandon releases a batch whose handler is not running.
func (p *pool) abandon(b *batch) {
	b.handler = returned
	p.give(b, b.jobs, release)
}

// conclude gives the outcome to the messages that the handler has, and releases the others.
func (p *pool) conclude(b *batch, outcome verdict) {
	p.give(b, b.part, outcome)
	if b.narrowing != nil {
		p.give(b, b.jobs, release)
	}
}

// give settles those of the chosen messages that have no verdict yet. They are in the order of
// their batch. It releases the messages that would overtake one that returns to the queue.
func (p *pool) give(b *batch, chosen []*job, outcome verdict) {
	claims := &p.queue.client.openVerdicts
	claims.withdraw(p.queue.path, chosen)

	returnedKeys := map[string]bool{}
	for at, j := range b.jobs {
		isChosen := len(chosen) > 0 && chosen[0] == j
		if isChosen {
			chosen = chosen[1:]
		}

		if returnedKeys[j.key] {
			claims.withdraw(p.queue.path, b.jobs[at:at+1])
			p.settleIfOpen(j, release)
		} else if isChosen {
			p.settleIfOpen(j, outcome)
		}

		if p.isOrdered && j.comesBack() {
			returnedKeys[j.key] = true
		}
	}
}

// settleIfOpen takes a job that the application can no longer claim.
func (p *pool) settleIfOpen(j *job, outcome verdict) {
	if j.ownVerb.Load() != nil {
		j.lease = over
	} else if j.lease == held {
		p.settle(j, outcome)
	}
}
