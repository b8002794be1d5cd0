package millrace

import (
	"fmt"
	"time"
)

const (
	// After so many messages in a row, the fault is probably the handler's and not theirs.
	failuresToSlowDown = 10
	// How long an outage may last before the worker looks for good messages behind failing ones.
	outagePatience = 30 * time.Second
	// Failures that recur within this time come from the same backlog, and get no patience again.
	recurrenceTime = 5 * time.Minute
	// A retry that fails again may be a bad message, which must not hold up the good ones behind.
	retryPauseLevel = 3
	// Once first attempts pass at full speed, second ones get this, which keeps dead letters rare.
	passingPause = 2 * time.Second
)

// slowdown keeps a handler that cannot work from using up the attempts of the whole queue.
type slowdown struct {
	failures       int  // The messages in a row whose calls have failed or timed out.
	hasFailedFirst bool // Any of those was on its first attempt.
	failedAttempt  int  // The lowest receive count in the latest of those calls.
	pauses         int
	pauseEnds      time.Time // Zero until the next receive is otherwise due.

	passesFrom   time.Time // When untried messages begin to pass the failing ones at full speed.
	lacksUntried bool      // The latest receive asked for untried messages, and found none.
	endedAt      time.Time // When the worker last returned to full speed.
}

func (s *slowdown) isActive() bool { return s.failures >= failuresToSlowDown }

func (s *slowdown) reset() {
	if s.isActive() {
		s.endedAt = time.Now()
	}
	*s = slowdown{endedAt: s.endedAt}
}

func (s *slowdown) countFailure(jobs []*job) {
	s.failures += len(jobs)
	s.failedAttempt = jobs[0].receiveCount
	for _, j := range jobs {
		s.failedAttempt = least(s.failedAttempt, j.receiveCount)
	}
	if s.failedAttempt <= 1 {
		s.hasFailedFirst = true
	}
}

// patience is how long a slowdown that begins now holds untried messages back.
func (s *slowdown) patience() time.Duration {
	if s.hasFailedFirst && time.Since(s.endedAt) > recurrenceTime {
		return outagePatience
	}
	return 0
}

// nextPause is the time before the next receive of one message.
func (s *slowdown) nextPause(isPassing bool) time.Duration {
	s.pauses++
	switch {
	case isPassing && s.failedAttempt <= 2:
		return passingPause
	case s.failedAttempt > 1:
		return backoff(least(s.pauses, retryPauseLevel))
	}
	return backoff(s.pauses)
}

// noteFailure counts the messages of a call that has failed or timed out.
func (p *pool) noteFailure(jobs []*job) {
	if p.options.DisableSlowdown {
		return
	}

	s := &p.slowdown
	wasActive := s.isActive()
	s.countFailure(jobs)
	if wasActive || !s.isActive() {
		return
	}

	s.passesFrom = time.Now().Add(s.patience())
	const format = "the handler failed for %d messages in a row; DisableSlowdown turns this off"
	p.warn("slowing down until a call succeeds", fmt.Sprintf(format, s.failures))
	p.stopFilling()
}

// receiveSlowly takes all untried messages once those pass, and one other after each pause.
func (p *pool) receiveSlowly() {
	s := &p.slowdown
	if s.pauseEnds.IsZero() {
		isPassing := !p.now.Before(s.passesFrom) && p.leases.transport.supports("untried")
		if isPassing && !s.lacksUntried {
			p.receive(receiveBody{Max: p.room(), Untried: true})
			return
		}
		s.pauseEnds = p.now.Add(s.nextPause(isPassing))
	}

	if p.reached(s.pauseEnds) {
		s.pauseEnds = time.Time{}
		s.lacksUntried = false
		p.receive(receiveBody{Max: 1})
	}
}
