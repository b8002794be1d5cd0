package millrace

import (
	"context"
	"sync"
)

// ownCallsKey finds the ownCalls of a handler in its context, whichever client gets that.
type ownCallsKey struct{}

// ownCalls follows the sends and other calls with an effect that a handler has begun. A nil
// pointer stands for a caller that is not a handler.
type ownCalls struct {
	ended chan struct{} // Notified when no call is open any more.

	mu     sync.Mutex
	open   int
	failed []*Pending
}

func withOwnCalls(ctx context.Context) (context.Context, *ownCalls) {
	calls := &ownCalls{ended: make(chan struct{}, 1)}
	return context.WithValue(ctx, ownCallsKey{}, calls), calls
}

// beginCall makes the handler that ctx comes from, if any, wait until the call is ended.
func beginCall(ctx context.Context) *ownCalls {
	calls, _ := ctx.Value(ownCallsKey{}).(*ownCalls)
	if calls != nil {
		calls.mu.Lock()
		defer calls.mu.Unlock()
		calls.open++
	}
	return calls
}

// end ends a call whose result goes to its caller.
func (c *ownCalls) end() {
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	if c.open == 0 {
		notify(c.ended)
	}
}

// endSend ends a send, whose result the application may never take.
func (c *ownCalls) endSend(send *Pending) {
	if c == nil || send.hasLeftOwner.Swap(true) {
		return
	}

	if send.err != nil {
		c.mu.Lock()
		c.failed = append(c.failed, send)
		c.mu.Unlock()
	}
	c.end()
}

// abandonSend ends a send that has no result yet, since the application has stopped waiting.
func (c *ownCalls) abandonSend(send *Pending) {
	if c != nil && !send.hasLeftOwner.Swap(true) {
		c.end()
	}
}

// awaitOwnCalls is await for these handlers, and for the one that ctx comes from, if any.
func awaitOwnCalls(ctx context.Context, handlers map[*ownCalls]bool) error {
	if calls, _ := ctx.Value(ownCallsKey{}).(*ownCalls); calls != nil {
		handlers[calls] = true
	}

	for calls := range handlers {
		if err := calls.await(ctx); err != nil {
			return err
		}
	}
	return nil
}

// await waits for the open calls, and returns the first failure that nobody has taken.
func (c *ownCalls) await(ctx context.Context) error {
	defer notify(c.ended) // Another goroutine of the handler may wait too.

	for {
		if isIdle, err := c.result(); isIdle {
			return err
		}

		select {
		case <-c.ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (c *ownCalls) result() (isIdle bool, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open > 0 {
		return false, nil
	}

	for _, send := range c.failed {
		if !send.isSeen.Load() {
			return true, send.err
		}
	}
	return true, nil
}
