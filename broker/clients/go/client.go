// Package millrace has producers and workers for the Millrace event broker.
//
// A [Client] batches concurrent events, repeats requests across nodes without storing an event
// twice, and keeps the order of each key. A [Worker] runs handlers and extends their leases.
package millrace

import (
	"context"
	"math"
	"sync"
	"time"
)

// Client is a connection to a broker. It is safe for concurrent use.
type Client struct {
	transport *transport
	producer  *producer
	// ctx ends when Close stops waiting, and with it all requests in the background.
	ctx     context.Context
	abandon context.CancelFunc

	orphans      orphans
	openVerdicts openVerdicts

	mu      sync.Mutex
	closing chan struct{}
	// graceMax limits the workers' grace. It is set before closing is closed.
	graceMax time.Duration
	// The workers and the cancelled receives. Close waits for them.
	tasks     sync.WaitGroup
	taskCount int
}

// How long Close waits for events before it logs that.
const quietClose = 250 * time.Millisecond

// NewClient checks the configuration and loads its certificates. It sends no request.
func NewClient(config Config) (*Client, error) {
	if err := config.complete(); err != nil {
		return nil, err
	}
	t, err := newTransport(config)
	if err != nil {
		return nil, err
	}
	c := &Client{transport: t, closing: make(chan struct{})}
	c.ctx, c.abandon = context.WithCancel(context.Background())
	c.producer = newProducer(c.ctx, c.transport)
	return c, nil
}

// Report lists the events that were not stored, or not yet.
type Report struct {
	Failed  int     // The events that have failed since the previous report.
	Errors  []error // The errors of the first ten of those.
	Pending int     // The awaited events that had no result when the context ended.
}

// Flush waits until the events that are in the buffer now have their results, good or bad. It
// fails only if ctx ends first.
func (c *Client) Flush(ctx context.Context) error {
	return awaitAll(ctx, c.producer.snapshot()).orNil()
}

// FlushWithReport is like [Client.Flush]. The report is valid with an error too.
func (c *Client) FlushWithReport(ctx context.Context) (Report, error) {
	awaited := c.producer.snapshot()
	err := awaitAll(ctx, awaited)
	return c.producer.report(awaited), err.orNil()
}

func awaitAll(ctx context.Context, events []*Pending) *Error {
	for _, pending := range events {
		select {
		case <-pending.done:
		case <-ctx.Done():
			if !isClosed(pending.done) {
				return interrupted(ctx)
			}
		}
	}
	return nil
}

// Close stops the workers, waits for the buffered events, and closes the connections. If ctx ends
// first, it abandons the workers' messages, fails the events, and returns an error. An idle client
// closes without an error even if ctx has ended.
//
// A handler must not call it, since it waits for the handlers: use [Worker.Stop]. It can refuse
// such a call only if ctx comes from the handler's context.
func (c *Client) Close(ctx context.Context) error {
	_, err := c.CloseWithReport(ctx)
	return err
}

// CloseWithReport is like [Client.Close]. The report is valid with an error too. Its pending
// events have then failed with [ErrClosed], or with [ErrOutcomeUnknown] if they were sent.
func (c *Client) CloseWithReport(ctx context.Context) (Report, error) {
	if ctx.Value(handlerKey{c}) != nil {
		const text = "a handler cannot close its client; stop the worker"
		return Report{}, failure(ErrInvalidArgument, text)
	}
	c.mu.Lock()
	if !isClosed(c.closing) {
		c.graceMax = math.MaxInt64
		if deadline, ok := ctx.Deadline(); ok {
			// The other half is for releasing the messages, and for the buffered events.
			c.graceMax = time.Until(deadline) / 2
		}
		close(c.closing)
	}
	c.mu.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.tasks.Wait() // Handlers may still publish.
		c.producer.refuseMore()
		c.producer.senders.Wait()
		c.transport.close()
	}()
	notice := time.NewTimer(quietClose)
	defer notice.Stop()
	for {
		select {
		case <-done:
			return c.producer.report(nil), nil
		case <-ctx.Done():
			return c.abort(ctx, done)
		case <-notice.C:
			if count := len(c.producer.snapshot()); count > 0 {
				const message = "millrace: close is waiting for buffered events"
				c.transport.log.out.Warn(message, "pending", count)
			}
		}
	}
}

// abort ends a Close whose time has run out.
func (c *Client) abort(ctx context.Context, done <-chan struct{}) (Report, error) {
	c.producer.refuseMore()
	report := c.producer.report(c.producer.snapshot())
	c.mu.Lock()
	isIdle := c.taskCount == 0 && report.Pending == 0
	c.mu.Unlock()
	c.abandon()
	<-done
	c.producer.report(nil) // The pending events must not count again as failed.
	if isIdle {
		return report, nil
	}
	return report, interrupted(ctx)
}

// addTask makes Close wait for endTask, unless it is too late for that.
func (c *Client) addTask() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if isClosed(c.closing) {
		return false
	}
	c.taskCount++
	c.tasks.Add(1)
	return true
}

func (c *Client) endTask() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.taskCount--
	c.tasks.Done()
}

func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

func (c *Client) retries(extra time.Duration) *retries {
	return &retries{deadline: time.Now().Add(c.transport.config.Timeout).Add(extra)}
}
