package millrace

import (
	"context"
	"net/url"
	"sync/atomic"
)

// Topic is a topic of the broker.
type Topic struct {
	client *Client
	path   string
}

// Topic returns the topic with this name. It sends no request.
func (c *Client) Topic(name string) *Topic {
	return &Topic{c, "/v1/topics/" + url.PathEscape(name)}
}

// Publish stores an event, and waits for the result. Concurrent calls share a request.
func (t *Topic) Publish(ctx context.Context, event Event) (Accepted, error) {
	return t.client.publish(ctx, t.path, event)
}

// PublishAsync puts an event into the buffer. It waits only while that is full, and ctx bounds
// only this wait. The event's data may be changed once it returns.
//
// Take the result with [Pending.Wait]. As a safety net, the handler whose context ctx comes from
// waits for an event that nobody has waited for, and its failure is then the handler's error.
func (t *Topic) PublishAsync(ctx context.Context, event Event) (*Pending, error) {
	return t.client.submit(ctx, t.path, event)
}

// Send is like [Topic.Publish].
func (q *Queue) Send(ctx context.Context, event Event) (Accepted, error) {
	return q.client.publish(ctx, q.path, event)
}

// SendAsync is like [Topic.PublishAsync].
func (q *Queue) SendAsync(ctx context.Context, event Event) (*Pending, error) {
	return q.client.submit(ctx, q.path, event)
}

// Pending is an event in the buffer. It cannot be withdrawn, which would leave a gap in its key.
type Pending struct {
	done     chan struct{}
	accepted Accepted
	err      *Error

	owner        *ownCalls   // Of the handler that sent it, if one did.
	isSeen       atomic.Bool // Wait was called, so a failure is the application's to handle.
	hasLeftOwner atomic.Bool // Its owner no longer waits for it.
}

// Done is closed when the event has its result. Only [Pending.Wait] takes that result.
func (p *Pending) Done() <-chan struct{} { return p.done }

// Wait returns the result. If ctx ends first, the error is [ErrOutcomeUnknown], since the event
// is still on its way. The handler that sent it then neither waits for it nor fails with it. Wait
// can be called again.
func (p *Pending) Wait(ctx context.Context) (Accepted, error) {
	p.isSeen.Store(true)
	select {
	case <-p.done:
	case <-ctx.Done():
		if !isClosed(p.done) {
			p.owner.abandonSend(p)
			return Accepted{}, unknown(interrupted(ctx))
		}
	}
	return p.accepted, p.err.orNil()
}

func (c *Client) publish(ctx context.Context, path string, event Event) (Accepted, error) {
	// The result must not count as ignored before Wait has begun.
	defer beginCall(ctx).end()

	pending, err := c.submit(ctx, path, event)
	if err != nil {
		return Accepted{}, err
	}
	return pending.Wait(ctx)
}

func (c *Client) submit(ctx context.Context, path string, event Event) (*Pending, error) {
	if event.Trace.Parent == "" && event.Extensions["traceparent"] == nil {
		event.Trace = c.transport.config.Trace(ctx)
	}
	e, err := event.encode(c.transport.config.Marshal)
	if err != nil {
		return nil, err
	}

	owner := beginCall(ctx)
	e.result = &Pending{done: make(chan struct{}), owner: owner}
	pending, err := c.producer.add(ctx, path+"/messages", e)
	if err != nil {
		owner.end()
	}
	return pending, err.orNil()
}
