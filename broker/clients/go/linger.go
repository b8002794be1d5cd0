package millrace

import "time"

const (
	lingerTime = time.Millisecond
	// The most batches that go without lingering. Their number doubles with each miss in a row.
	lingerPauseMax = 64
)

// Callers that await their results return together with their next events. Unless the sender
// lingers for them, they split into groups that take turns, and need twice the requests.

// expectCallers decides whether to linger. It must precede the publication of the results.
func (s *sender) expectCallers() bool {
	if s.lingerSkips > 0 {
		s.lingerSkips--
		return false
	}
	if len(s.finished) < 2 || len(s.waiting) > 0 {
		return false
	}
	s.producer.mu.Lock()
	defer s.producer.mu.Unlock()
	size := 0
	for _, e := range s.arrivals {
		size += len(e.body)
	}
	if size < batchBytes && len(s.arrivals) < batchEvents {
		s.expected = least(len(s.arrivals)+len(s.finished), batchEvents)
		select {
		case <-s.arrived:
		default:
		}
	}
	return s.expected > 0
}

// linger waits for the expected arrivals.
func (s *sender) linger() {
	timer := time.NewTimer(lingerTime)
	defer timer.Stop()
	select {
	case <-s.arrived:
	case <-timer.C:
	}
	s.producer.mu.Lock()
	defer s.producer.mu.Unlock()
	if len(s.arrivals) < s.expected {
		s.lingerPause = least(greatest(2*s.lingerPause, 1), lingerPauseMax)
	} else {
		s.lingerPause = 0
	}
	s.expected, s.lingerSkips = 0, s.lingerPause
}
