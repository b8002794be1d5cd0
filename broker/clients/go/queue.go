package millrace

import (
	"context"
	"net/url"
	"time"
)

// Queue is a queue of the broker. The methods that settle messages fail with [ErrLeaseLost] if
// leases have ended. Durations are rounded up to seconds, and reasons are cut to 256 bytes.
//
// An ack, nack, reject or release of a message whose handler is running in a worker of the same
// client is that message's verdict. The worker then neither extends nor settles it.
type Queue struct {
	client     *Client
	name, path string
}

// Queue returns the queue with this name. It sends no request.
func (c *Client) Queue(name string) *Queue {
	return &Queue{c, name, "/v1/queues/" + url.PathEscape(name)}
}

// Ack deletes messages. It first waits for the sends of their running handlers, and of the one that
// ctx comes from, and returns a failure that nobody has taken instead.
func (q *Queue) Ack(ctx context.Context, receipts ...string) error {
	handlers := q.client.openVerdicts.handlersOf(q.path, receipts)
	if err := awaitOwnCalls(ctx, handlers); err != nil {
		return err
	}
	return q.settle(ctx, verdict{verb: "ack"}, receipts)
}

// Nack returns messages after the queue's retry_seconds. The reason may be empty.
func (q *Queue) Nack(ctx context.Context, reason string, receipts ...string) error {
	return q.settle(ctx, verdict{verb: "nack", Reason: reason}, receipts)
}

// NackAfter returns messages after a delay. The reason may be empty.
func (q *Queue) NackAfter(
	ctx context.Context, delay time.Duration, reason string, receipts ...string,
) error {
	nack := verdict{verb: "nack", Delay: ref(seconds(delay)), Reason: reason}
	return q.settle(ctx, nack, receipts)
}

// Reject dead-letters messages, or deletes them if there is no dead-letter queue.
func (q *Queue) Reject(ctx context.Context, reason string, receipts ...string) error {
	return q.settle(ctx, verdict{verb: "reject", Reason: reason}, receipts)
}

// Extend makes leases end this long from now.
func (q *Queue) Extend(ctx context.Context, lease time.Duration, receipts ...string) error {
	return q.settle(ctx, verdict{verb: "extend", Lease: ref(seconds(lease))}, receipts)
}

// Release returns messages that were not tried, so that their receive does not count.
func (q *Queue) Release(ctx context.Context, receipts ...string) error {
	return q.settle(ctx, verdict{verb: "release"}, receipts)
}

func (q *Queue) leases() leases { return leases{transport: q.client.transport, path: q.path} }

func (q *Queue) settle(ctx context.Context, v verdict, receipts []string) error {
	defer beginCall(ctx).end()
	// With an ended context nothing is sent, so the worker must still settle the messages.
	if v.verb != "extend" && ctx.Err() == nil {
		q.client.openVerdicts.claim(q.path, v.verb, receipts)
	}

	tries := q.client.retries(0)
	lost, err := q.leases().settle(ctx, v, receipts, tries)
	if err != nil || len(lost) == 0 {
		return err.orNil()
	}
	err = failure(ErrLeaseLost, "%d of %d receipts have no lease", len(lost), len(receipts))
	err.Code = lost[0].Code
	for _, it := range lost {
		err.Receipts = append(err.Receipts, it.Receipt)
	}
	// An attempt without a response may be what ended the leases.
	if tries.inDoubt && v.verb != "ack" && v.verb != "extend" {
		return unknown(err)
	}
	return err
}
