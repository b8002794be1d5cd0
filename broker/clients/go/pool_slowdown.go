package millrace

import (
	"fmt"
	"time"
)

// After so many messages in a row, the fault is probably the handler's and not theirs.
const failuresToSlowDown = 10

// A retry that fails again may be a bad message, which must not hold up the good ones behind it.
const retryPauseLevel = 3

// slowdown keeps a handler that cannot work from using up the attempts of the whole queue.
type slowdown struct {
	failures  int  // The messages in a row whose calls have failed or timed out.
	wasRetry  bool // Whether the latest of those calls had no message on its first attempt.
	pauses    int
	pauseEnds time.Time // Zero until the next receive is otherwise due.
}

func (s *slowdown) isActive() bool { return s.failures >= failuresToSlowDown }

func (p *pool) noteEnding(b *batch, hasFailed bool) {
	if !hasFailed {
		p.slowdown = slowdown{}
		return
	}

	wasActive := p.slowdown.isActive()
	p.slowdown.failures += len(b.jobs)
	p.slowdown.wasRetry = !b.hasFirstAttempt()
	if p.slowdown.isActive() && !wasActive {
		reason := fmt.Sprint("the handler failed for ", p.slowdown.failures, " messages in a row")
		p.warn("slowing down until a call succeeds", reason)
		p.stopFilling()
	}
}

// passSlowdown reports whether a receive that is otherwise due may start. If not, a pause runs.
func (p *pool) passSlowdown() bool {
	s := &p.slowdown
	if !s.isActive() {
		return true
	}

	if s.pauseEnds.IsZero() {
		s.pauses++
		level := s.pauses
		if s.wasRetry {
			level = least(level, retryPauseLevel)
		}
		s.pauseEnds = p.now.Add(backoff(level))
	}
	if !p.reached(s.pauseEnds) {
		return false
	}

	s.pauseEnds = time.Time{}
	return true
}

func (b *batch) hasFirstAttempt() bool {
	for _, j := range b.jobs {
		if j.isFirstAttempt {
			return true
		}
	}
	return false
}
