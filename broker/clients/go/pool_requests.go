package millrace

import (
	"context"
	"reflect"
	"sort"
	"time"
)

const (
	pollSecondsMax = 20
	// Between the starts of two long polls that return nothing.
	pollInterval = 500 * time.Millisecond
	// A stop leaves a younger poll alone: the broker may be leasing, which a repetition can miss.
	pollAgeMin = time.Second
)

type receiver struct {
	activity
	polling  bool      // The request in flight may wait.
	waitEnds time.Time // Of the request in flight.
	// The name of a receive. A response uses it up: after a release, it would repeat a receipt.
	attempt       string
	mayHoldLeases bool // An attempt under this name may have leased messages.
	recovering    bool // A stop is repeating that attempt.
	heldBack      bool // The last receive found nothing, although messages are ready.
}

func (p *pool) receiveIfDue() {
	r := &p.receiver
	switch {
	case r.busy:
	case !p.isStopping():
		if p.isPaused || p.room() <= 0 || !p.isReceiveDue() {
			return
		}
		if p.slowdown.isActive() {
			p.receiveSlowly()
		} else {
			p.receive(receiveBody{Max: p.room()})
		}
	case r.mayHoldLeases && (!r.recovering || p.reached(r.notBefore)):
		// Asks what the last receive has leased, in order to release it, until the stop gives up.
		r.recovering = true
		p.receive(receiveBody{Max: greatest(p.room(), 1)})
	}
}

func (p *pool) isReceiveDue() bool {
	r := &p.receiver
	mayBeDone := p.options.UntilEmpty && r.failures == 0 && !r.heldBack &&
		p.freeSlots() == p.options.Concurrency
	return mayBeDone || p.reached(r.notBefore)
}

// receive asks for the wanted messages, and carries the waiting acks.
func (p *pool) receive(wanted receiveBody) {
	acks := p.takeAcks()
	body := p.nextReceiveBody(wanted, acks)
	how := request{urgent: true}
	if body.Wait > 0 {
		how.poll = p.polls
	}

	r := &p.receiver
	r.busy = true
	r.polling = body.Wait > 0
	r.waitEnds = p.now.Add(time.Duration(body.Wait) * time.Second)
	// A message that it holds now may return to the queue, or unblock its key, after this receive.
	heldNone := len(p.batches) == 0

	p.spawn(func(ctx context.Context) func() {
		sent := time.Now()
		delivered, err := p.leases.receive(ctx, body, how)
		return func() {
			if err != nil {
				p.send(acks, verdict{verb: "ack"}, true)
				p.receiveFailed(body, err)
				return
			}

			p.confirm(acks, delivered.failedAcks)
			p.warnOfDisorder(delivered.queueKind)
			p.admit(delivered.messages, sent)
			if len(delivered.messages) == 0 {
				p.receivedNothing(body, sent, heldNone)
			} else {
				p.receiver = receiver{}
			}
		}
	})
}

func (p *pool) nextReceiveBody(body receiveBody, acks []*job) receiveBody {
	body.Lease = seconds(p.options.Lease)
	body.Ack = receiptsOf(acks)
	if p.isOrdered && p.leases.transport.supports("max_per_key") {
		body.MaxPerKey = p.options.Max
	} else if p.isOrdered && !p.keepsResponsesWhole() {
		body.Max = 1
	}

	// Acks are confirmed at once. A lease counts from the start of its poll, so that is short.
	if len(acks) == 0 && !p.isStopping() && !p.options.UntilEmpty && !body.Untried {
		body.Wait = least(body.Lease/3, pollSecondsMax)
	}
	// The poll asks for what a batch lacks, so it should end when that batch starts.
	if b := p.filling(); b != nil {
		remaining := b.since.Add(p.options.Wait).Sub(p.now)
		body.Wait = least(body.Wait, greatest(seconds(remaining), 1))
	}

	// A name costs the acks a commit of their own, so a busy unordered worker goes without.
	if r := &p.receiver; p.isOrdered || body.Wait > 0 || r.mayHoldLeases {
		setDefault(&r.attempt, newUUID())
		body.Attempt = r.attempt
	}
	return body
}

func (p *pool) receivedNothing(body receiveBody, sent time.Time, heldNone bool) {
	r := &p.receiver
	failures := r.failures
	*r = receiver{}

	switch {
	case body.Untried:
		p.slowdown.lacksUntried = p.slowdown.isActive()
	case p.options.UntilEmpty:
		r.notBefore = sent.Add(pollInterval)
		if heldNone && !p.isStopping() {
			r.failures = failures // The backoff grows while only the counting fails.
			p.stopUnlessReady()
		}
	case body.Wait > 0:
		r.notBefore = sent.Add(pollInterval)
		// An interrupted poll can come back empty although the leader has leased.
		if isClosed(p.stopped) {
			r.attempt = body.Attempt
			r.mayHoldLeases = true
		}
	}
}

func (p *pool) warnOfDisorder(queueKind string) {
	hasChosen := p.takesBatches || p.options.Ordered || p.options.Unordered
	if queueKind != "fifo" || p.options.Concurrency == 1 || hasChosen || p.hasLoggedDisorder {
		return
	}

	p.hasLoggedDisorder = true
	const message = "millrace: this is a FIFO queue, but messages of one key may run at the " +
		"same time; set Ordered, or Unordered if that is intended"
	p.leases.transport.log.out.Warn(message, "queue", p.queue.name)
}

// stopUnlessReady follows an empty receive, which a limit, a pause or a busy key can cause too.
func (p *pool) stopUnlessReady() {
	r := &p.receiver
	r.busy = true
	p.spawn(func(ctx context.Context) func() {
		ready, err := p.leases.ready(ctx)
		return func() {
			if err != nil {
				p.receiveFailed(receiveBody{}, err)
				return
			}
			r.busy, r.failures, r.heldBack = false, 0, ready > 0
			if !r.heldBack {
				p.stop(p.options.Grace, "it found no ready message")
			} else if !p.hasLoggedHeldBack {
				p.hasLoggedHeldBack = true
				p.leases.transport.log.out.Info("millrace: ready messages are held back; waiting",
					"queue", p.queue.name, "ready", ready)
			}
		}
	})
}

func (p *pool) receiveFailed(body receiveBody, err *Error) {
	r := &p.receiver
	r.busy = false
	switch {
	case body.Untried && p.leases.transport.dropIfUnsupported("untried", err):
		p.warn("good messages cannot pass failing ones", "the broker is too old")
	case body.MaxPerKey > 0 && p.leases.transport.dropIfUnsupported("max_per_key", err):
		// The next attempt goes without it, under the same name.
	case body.MaxPerKey > 0 && err.Code == "conflicting_settings" && p.followsKind():
		p.isOrdered = false
	case r.recovering && !err.transient:
		r.mayHoldLeases = false
		p.warnOfLeases(err)
	case err.transient:
		r.failures++
		if body.Attempt != "" && (err.inDoubt || err.Status == 503) {
			r.mayHoldLeases = true
		}
		pause := greatest(backoff(r.failures), least(err.askedPause(), 30*time.Second))
		r.notBefore = time.Now().Add(pause)
	default:
		if body.MaxPerKey > 0 && err.Code == "conflicting_settings" {
			err.Detail = "Ordered needs a FIFO queue: " + err.Detail
		}
		r.mayHoldLeases = false
		p.fail(err)
	}
}

func (p *pool) warnOfLeases(cause any) {
	p.warn("the last receive may have left messages leased", cause)
}

// confirm applies the results of the acks that a receive carried.
func (p *pool) confirm(acks []*job, failed []failedReceipt) {
	codes := codesOf(failed)
	var again []*job
	for _, j := range acks {
		switch code := codes[j.receipt]; {
		case code == "":
			j.lease = over
		case isLost(code):
			p.lose(j, "it ended before the ack")
		default:
			again = append(again, j)
		}
	}
	p.send(again, verdict{verb: "ack"}, true)
}

func (p *pool) settle(j *job, outcome verdict) {
	j.outcome = outcome
	p.count(outcome.verb)

	if outcome.verb == "ack" {
		j.lease = ackDue
		p.acks = append(p.acks, j)
	} else {
		j.lease = settling
		p.verdicts = append(p.verdicts, j)
	}
}

// takeAcks returns the oldest waiting acks, as many as one request can carry.
func (p *pool) takeAcks() []*job {
	count := least(len(p.acks), receiptsMax)
	taken := p.acks[:count]
	p.acks = append([]*job(nil), p.acks[count:]...)

	for _, j := range taken {
		j.lease = settling
	}
	return taken
}

// ackIfDue gives acks a request of their own, unless a receive is about to leave.
func (p *pool) ackIfDue() {
	receiveFollows := p.receiver.busy && !p.receiver.polling && !p.isStopping() && !p.isPaused
	if len(p.acks) > 0 && !p.acking && !receiveFollows {
		p.sendWhileBusy(p.takeAcks(), &p.acking)
	}
}

// sendVerdictsIfDue makes one request at a time, since more could starve the extensions.
func (p *pool) sendVerdictsIfDue() {
	if len(p.verdicts) > 0 && !p.sending {
		// Releases go first: they share one request, and cost an attempt if a stop gives up.
		isRelease := func(at int) bool { return p.verdicts[at].outcome.verb == "release" }
		sort.SliceStable(p.verdicts, func(a, b int) bool { return isRelease(a) && !isRelease(b) })
		p.sendWhileBusy(p.takeVerdicts(), &p.sending)
	}
}

// takeVerdicts returns the first waiting job and all with the same outcome.
func (p *pool) takeVerdicts() []*job {
	outcome := p.verdicts[0].outcome
	same := func(j *job) bool { return reflect.DeepEqual(j.outcome, outcome) }
	taken := filter(p.verdicts, same)
	p.verdicts = filter(p.verdicts, func(j *job) bool { return !same(j) })
	return taken
}

// sendWhileBusy settles jobs that have the same outcome, and sets busy meanwhile.
func (p *pool) sendWhileBusy(jobs []*job, busy *bool) {
	outcome := jobs[0].outcome
	*busy = true
	p.spawn(func(ctx context.Context) func() {
		apply := p.sendNow(ctx, jobs, outcome, false)
		return func() {
			*busy = false
			apply()
		}
	})
}

func (p *pool) send(jobs []*job, outcome verdict, inDoubt bool) {
	if len(jobs) > 0 {
		p.spawn(func(ctx context.Context) func() { return p.sendNow(ctx, jobs, outcome, inDoubt) })
	}
}

// sendNow runs in the background, and settles the jobs however long the broker is away.
func (p *pool) sendNow(ctx context.Context, jobs []*job, outcome verdict, inDoubt bool) func() {
	tries := &retries{inDoubt: inDoubt}
	lost, err := p.leases.settle(ctx, outcome, receiptsOf(jobs), tries)
	return func() {
		for _, j := range jobs {
			j.lease = over
		}
		switch {
		case err != nil && err.last != nil:
			p.fail(err.last) // The cause says more than that the outcome is unknown.
		case err != nil:
			p.fail(err)
		case len(lost) > 0 && (outcome.verb == "ack" || !tries.inDoubt):
			p.warn("lost a lease", "it ended before the "+outcome.verb)
		}
	}
}

// extendIfDue extends all leases as soon as a third of one has passed.
func (p *pool) extendIfDue() {
	e, lease := &p.extension, p.options.Lease
	isDue := func(j *job) bool { return j.isLeased() && p.reached(j.renewed.Add(lease/3)) }
	if e.busy || len(filter(p.jobs, isDue)) == 0 || !p.reached(e.notBefore) {
		return
	}
	e.busy = true
	jobs := filter(p.jobs, (*job).isLeased)
	// Unconfirmed acks can take the leases beyond Concurrency. The oldest go first.
	sort.SliceStable(jobs, func(a, b int) bool { return jobs[a].renewed.Before(jobs[b].renewed) })
	jobs = jobs[:least(len(jobs), receiptsMax)]
	body := verdict{verb: "extend", Receipts: receiptsOf(jobs), Lease: ref(seconds(lease))}
	p.spawn(func(ctx context.Context) func() {
		sent := time.Now()
		failed, err := p.leases.apply(ctx, body, request{urgent: true})
		return func() {
			if err == nil && p.renew(jobs, codesOf(failed), sent) {
				*e = activity{}
				return
			}
			e.busy = false
			e.failures++
			e.notBefore = time.Now().Add(least(backoff(e.failures), lease/12))
			if err != nil && !err.transient {
				p.fail(err)
			}
		}
	})
}

// renew applies the results of an extension, and reports whether all were final.
func (p *pool) renew(jobs []*job, codes map[string]string, sent time.Time) bool {
	complete := true
	for _, j := range jobs {
		switch code := codes[j.receipt]; {
		// If it is being settled, that request reports the loss or has caused it.
		case code == "", isLost(code) && j.isSettling():
			j.renewed = sent
		case !isLost(code):
			complete = false
		case j.lease == held:
			p.lose(j, code)
		}
	}
	return complete
}

func receiptsOf(jobs []*job) (receipts []string) {
	for _, j := range jobs {
		receipts = append(receipts, j.receipt)
	}
	return receipts
}

func codesOf(failed []failedReceipt) map[string]string {
	codes := map[string]string{}
	for _, it := range failed {
		codes[it.Receipt] = it.Code
	}
	return codes
}
