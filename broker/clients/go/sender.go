package millrace

import (
	"net/http"
	"time"
)

const (
	batchEvents = 1000
	batchBytes  = 512 << 10
)

// sender is the goroutine of a topic or queue, for as long as that has events. It has one request
// in flight at a time, and keeps the order of each key.
type sender struct {
	producer *producer
	path     string
	bytes    int      // Its part of the buffer. Guarded by producer.mu.
	expected int      // While it lingers, the arrivals that wake it. Guarded by producer.mu.
	arrivals []*entry // Guarded by producer.mu. The goroutine owns the fields after arrived.
	arrived  chan struct{}

	waiting      []*entry
	finished     []*entry // They have a result that is not published yet.
	lastAccepted time.Time
	stalls       int // The batches since the last progress.
	wasRefused   bool
	lingerPause  int
	lingerSkips  int // What is left of that pause.
}

func (s *sender) run() {
	defer s.producer.senders.Done()
	for s.collect(true) {
		if s.producer.ctx.Err() != nil {
			s.failWaiting(func(*entry) *Error { return closedError() })
		} else if batch, due := s.take(time.Now()); len(batch) > 0 {
			s.deliver(batch)
		} else {
			timer := time.NewTimer(time.Until(due))
			select {
			case <-timer.C:
			case <-s.arrived:
			case <-s.producer.ctx.Done():
			}
			timer.Stop()
		}
		lingers := s.expectCallers()
		if s.conclude(); lingers {
			s.linger()
		}
	}
}

// collect takes over the arrivals, and reports whether there are events.
func (s *sender) collect(retireIfIdle bool) bool {
	s.producer.mu.Lock()
	defer s.producer.mu.Unlock()
	s.waiting, s.arrivals = append(s.waiting, s.arrivals...), nil
	if retireIfIdle && len(s.waiting) == 0 {
		delete(s.producer.byPath, s.path)
	}
	return len(s.waiting) > 0
}

// deadline does not count the wait behind events that the broker accepts.
func (s *sender) deadline(e *entry) time.Time {
	if e.refusals == 0 && s.lastAccepted.After(e.since) {
		e.since = s.lastAccepted
	}
	return e.since.Add(s.producer.transport.config.Timeout)
}

// take returns the next batch, or else when the first resting event is due.
func (s *sender) take(now time.Time) (batch []*entry, due time.Time) {
	// An ordered batch stops at its first refusal, so a full queue would take a request per key.
	onePerKey := s.wasRefused || !s.producer.transport.supports("ordered")
	blocked, size := map[string]bool{}, 1
	var passed []*entry
	for at, e := range s.waiting {
		isResting := e.notBefore.After(now)
		if isResting && (due.IsZero() || e.notBefore.Before(due)) {
			due = e.notBefore
		}
		mustWait := isResting || blocked[e.key]
		if e.key != "" && (mustWait || onePerKey) {
			blocked[e.key] = true
		}
		if mustWait {
			passed = append(passed, e)
			continue
		}
		size += len(e.body) + 1
		if len(batch) == batchEvents || (size > batchBytes && batch != nil) {
			passed = append(passed, s.waiting[at:]...)
			break
		}
		batch = append(batch, e)
	}
	s.waiting = passed
	return batch, due
}

// deliver sends a batch until each of its events is finished or back among the waiting.
func (s *sender) deliver(batch []*entry) {
	ctx, t := s.producer.ctx, s.producer.transport
	r := request{method: http.MethodPost, path: s.path, header: http.Header{
		"Content-Type":    {"application/cloudevents-batch+json"},
		"Idempotency-Key": {newUUID()},
	}}
	var tries retries
	keys := map[string]bool{}
	for _, e := range batch {
		r.body = append(append(r.body, ','), e.body...)
		if keys[e.key] {
			r.path = s.path + "?ordered=true"
		}
		keys[e.key] = e.key != ""
		if deadline := s.deadline(e); deadline.After(tries.deadline) {
			tries.deadline = deadline
		}
	}
	r.body = append(r.body, ']')
	r.body[0] = '['
	for {
		var body sendResponse
		r.decode = decodeInto(&body, &body.Messages)
		answer := t.attempt(ctx, r)
		results, err := readResults(answer, body, len(batch), tries.inDoubt)
		if err == nil {
			for _, result := range results {
				// The transport logs only a request that fails as a whole.
				if answer.err == nil && result.err != nil && result.err.transient {
					t.logFailure(answer.node, r, result.err)
					break
				}
			}
			s.judge(batch, results, tries.inDoubt)
			return
		}
		r.noteFailure(err)
		if r.path != s.path && t.dropIfUnsupported("ordered", err) {
			if !tries.inDoubt {
				s.waiting = append(batch, s.waiting...)
				return
			}
			// Only the same bytes and key can reveal what the earlier attempt did.
			r.path = s.path
		} else if final := tries.after(ctx, err); final != nil {
			if ctx.Err() != nil && !tries.inDoubt {
				final = closedError()
			}
			s.giveUp(batch, final, err)
			return
		}
	}
}

// giveUp also fails the events that have waited for an absent broker for their whole time.
func (s *sender) giveUp(batch []*entry, final, last *Error) {
	for _, e := range batch {
		s.fail(e, final)
	}
	now := time.Now()
	s.failWaiting(func(e *entry) *Error {
		if last.transient && !s.deadline(e).After(now) {
			return last
		}
		return nil
	})
}

type eventResult struct {
	Accepted
	Error *problem
	err   *Error
}

type sendResponse struct{ Messages []eventResult }

// readResults returns the result of each event, or the error of the request as a whole. The body
// is that of a success.
func readResults(
	answer *response, body sendResponse, count int, inDoubt bool,
) ([]eventResult, *Error) {
	// An error has results too, if the broker got as far as the events.
	if answer.err != nil && !decodeInto(&body, &body.Messages)(answer.body) {
		return nil, answer.err
	}
	if len(body.Messages) != count {
		err := failure(ErrBadAddress, "%d results for %d events", len(body.Messages), count)
		err.inDoubt = true
		return nil, err
	}
	for at, result := range body.Messages {
		if result.Error == nil {
			continue
		}
		err := result.Error.toError(answer)
		// The broker forgets a key under which it accepted nothing. An earlier attempt may still
		// arrive, and under a new key the events would then be stored twice.
		mustKeepKey := err.inDoubt || (inDoubt && answer.err != nil && err.transient)
		if mustKeepKey && err.Code != "not_attempted" {
			return nil, err
		}
		body.Messages[at].err = err
	}
	return body.Messages, nil
}

func (s *sender) judge(batch []*entry, results []eventResult, inDoubt bool) {
	now, refusals := time.Now(), 0
	acceptedAt := map[string]int{}
	var oldest *entry
	s.stalls++
	for at, e := range batch {
		refusals = greatest(refusals, e.refusals)
		if results[at].err == nil {
			acceptedAt[e.key], s.lastAccepted = at, now
			// Other events may go to other queues or partitions: only a refused one shows new room.
			if e.refusals > 0 && (oldest == nil || e.entered.Before(oldest.entered)) {
				oldest = e
			}
		}
	}
	if oldest != nil {
		s.stalls = 0
		restartTimeouts(batch, oldest, now)
		restartTimeouts(s.waiting, oldest, now)
	}
	// One pause for all, so that they share their next request.
	pause := backoff(1 + least(s.stalls, refusals))
	s.wasRefused = false
	var again []*entry
	for at, e := range batch {
		switch err := results[at].err; {
		case err == nil:
			e.result.accepted = results[at].Accepted
			s.finished = append(s.finished, e)
		case e.key != "" && acceptedAt[e.key] > at:
			s.fail(e, err) // Without `ordered`, a later event got in. This one cannot follow it.
		case err.Code == "not_attempted", err.Code == "plans_too_large" && at > 0:
			again = append(again, e)
		case err.transient && greatest(pause, err.askedPause()) < s.deadline(e).Sub(now):
			e.notBefore = now.Add(greatest(pause, err.askedPause()))
			if e.refusals == 0 {
				e.refused = now
			}
			e.refusals++
			s.wasRefused = true
			again = append(again, e)
		case inDoubt && len(acceptedAt) == 0:
			s.fail(e, unknown(err))
		default:
			s.fail(e, err)
		}
	}
	s.waiting = append(again, s.waiting...)
}

// restartTimeouts ignores an event that came after the first refusal, so that every wait ends.
func restartTimeouts(events []*entry, accepted *entry, now time.Time) {
	for _, e := range events {
		if e.refusals > 0 && !accepted.entered.After(e.refused) {
			e.since = now
		}
	}
}

func (s *sender) fail(e *entry, err *Error) {
	if e.isBytes && err.kind == ErrTooLarge {
		explained := *err // The events of a request may share the error.
		explained.Detail += "; bytes travel as base64, so about 768 KiB of them fill 1 MiB"
		err = &explained
	}
	e.result.err = err
	s.finished = append(s.finished, e)
}

// failWaiting fails the waiting events for which the function has an error.
func (s *sender) failWaiting(errorFor func(*entry) *Error) {
	s.collect(false)
	var kept []*entry
	for _, e := range s.waiting {
		if err := errorFor(e); err != nil {
			s.fail(e, err)
		} else {
			kept = append(kept, e)
		}
	}
	s.waiting = kept
}

// conclude fails the events that wait behind a failed one, and publishes the results.
func (s *sender) conclude() {
	failed := map[string]*Error{}
	for _, e := range s.finished {
		if e.result.err != nil && failed[e.key] == nil {
			failed[e.key] = e.result.err
			s.producer.transport.log.error(s.path+e.result.err.Code, "events failed",
				"path", s.path, "error", e.result.err)
		}
	}
	if delete(failed, ""); len(failed) > 0 {
		errorFor := func(e *entry) *Error {
			const format = "an earlier event with this key failed with %s: %s"
			if err := failed[e.key]; err != nil {
				return failure(ErrEarlierEventFailed, format, err.Code, err.Detail)
			}
			return nil
		}
		// In this order, so that no event escapes by entering the buffer in between.
		s.producer.turnAway(s.path, errorFor)
		s.failWaiting(errorFor)
	}
	s.producer.finish(s, s.finished)
	s.finished = nil
}
