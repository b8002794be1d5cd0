package millrace

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"time"
)

// retries follows the attempts of one request. None starts after the deadline.
type retries struct {
	deadline time.Time // Zero for no limit.
	readOnly bool
	inDoubt  bool
	failures int
}

// after waits until the next attempt is due, or returns the final error.
func (r *retries) after(ctx context.Context, err *Error) *Error {
	r.inDoubt = r.inDoubt || (err.inDoubt && !r.readOnly)
	r.failures++
	pause := greatest(backoff(r.failures), err.askedPause())
	if err.transient && r.allows(pause) {
		timer := time.NewTimer(pause)
		defer timer.Stop()
		select {
		case <-ctx.Done():
			err = interruptedAfter(ctx, err)
		case <-timer.C:
			// A stopped process may wake up after the broker has forgotten the request.
			if r.allows(0) {
				return nil
			}
		}
	}
	if r.inDoubt {
		return unknown(err)
	}
	return err
}

func (r *retries) allows(pause time.Duration) bool {
	return r.deadline.IsZero() || pause < time.Until(r.deadline)
}

// askedPause ignores a 503, which speaks for one node only, and a full queue, which may have room
// at any moment.
func (e *Error) askedPause() time.Duration {
	if e.Status == 503 || e.Code == "queue_full" {
		return 0
	}
	return e.RetryAfter
}

// backoff is the pause after so many failures in a row: from 50 ms up to 2 s, with jitter.
func backoff(failures int) time.Duration {
	full := least(25*time.Millisecond<<least(failures, 7), 2*time.Second)
	return full - time.Duration(randomBelow(int(full/2)))
}

// randomBelow avoids math/rand, which gives every process the same numbers before Go 1.20.
func randomBelow(limit int) int {
	return int(binary.BigEndian.Uint64(randomBytes(8)) % uint64(limit))
}

func randomBytes(count int) []byte {
	bytes := make([]byte, count)
	if _, err := rand.Read(bytes); err != nil {
		panic(err) // Without randomness, idempotency keys would collide and lose events.
	}
	return bytes
}

func least[T ~int | ~int64](a, b T) T {
	if a < b {
		return a
	}
	return b
}

func greatest[T ~int | ~int64](a, b T) T {
	if a > b {
		return a
	}
	return b
}

// cooldowns is a set of names, each of which leaves it after its time.
type cooldowns struct {
	mu   sync.Mutex
	ends map[string]time.Time
}

func (c *cooldowns) has(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Before(c.ends[name])
}

func (c *cooldowns) add(name string, length time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ends == nil {
		c.ends = map[string]time.Time{}
	}
	c.ends[name] = time.Now().Add(length)
}
