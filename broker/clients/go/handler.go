package millrace

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"
)

// Handler processes a message. Returning nil acks it. An error or a panic nacks it, with its text
// as the reason; see also [RetryAfter] and [Reject].
//
// The context has the values of the one given to [Worker.Run], and the message's trace. It ends
// when the lease is lost, or the handler's time or the grace is over. The outcome is then ignored.
type Handler func(ctx context.Context, message *Message) error

// RetryAfter returns an error with which a handler gets its message again after a delay, instead
// of the queue's retry_seconds. The reason may be nil.
func RetryAfter(delay time.Duration, reason error) error {
	const longest = 3_162_240_000 * time.Second // The broker refuses more.
	return &decision{"nack", ref(seconds(least(greatest(delay, 0), longest))), reason}
}

// Reject returns an error with which a handler dead-letters its message, or deletes it if there
// is no dead-letter queue. The reason may be nil.
func Reject(reason error) error { return &decision{"reject", nil, reason} }

type decision struct {
	verb   string
	delay  *int64
	reason error
}

func (d *decision) Unwrap() error { return d.reason }

func (d *decision) Error() string {
	if d.reason == nil {
		return ""
	}
	return d.reason.Error()
}

// call runs the handler and reports its verdict, even if it panics or ends its goroutine.
func (w *Worker) call(ctx context.Context, message *Message, report func(verdict)) {
	t, subject := w.queue.client.transport, "a handler of "+w.queue.path
	outcome := verdict{verb: "nack", Reason: "the handler did not return"}
	defer func() {
		if value := recover(); value != nil {
			outcome.Reason = fmt.Sprint("panic: ", value)
			t.warn(subject+" panicked", fmt.Sprintf("%v\n%s", value, debug.Stack()))
		}
		report(outcome)
	}()
	var decided *decision
	switch err := w.handler(ctx, message); {
	case err == nil:
		outcome = verdict{verb: "ack"}
	case errors.As(err, &decided):
		outcome = verdict{verb: decided.verb, Delay: decided.delay, Reason: err.Error()}
	default:
		outcome.Reason = err.Error()
		if ctx.Err() == nil {
			t.warn(subject+" failed", fmt.Sprintf("message %q: %v", message.ID, err))
		}
	}
}

// handlerKey marks the contexts of a client's handlers.
type handlerKey struct{ client *Client }

// valuesOf hides the end of a context, since handlers go on for the grace period.
type valuesOf struct{ context.Context }

func (valuesOf) Deadline() (time.Time, bool) { return time.Time{}, false }
func (valuesOf) Done() <-chan struct{}       { return nil }
func (valuesOf) Err() error                  { return nil }
