package millrace

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"
)

// Handler processes a message. Returning nil acks it. An error or a panic nacks it, with its text
// as the reason; see also [RetryAfter] and [Reject].
//
// The context has the values of the one given to [Worker.Run], the message's trace, and the
// deadline of HandlerTimeout. It also ends when the lease is lost or the grace is over. Once it
// has ended, the outcome is ignored.
type Handler func(ctx context.Context, message *Message) error

// ErrorHandler gets each error and panic of a [Handler], on its goroutine and with its context,
// before the message is nacked. It does not get [RetryAfter], [Reject] or the error of the ended
// context. If it panics, that is logged and changes nothing.
type ErrorHandler interface {
	HandleError(ctx context.Context, message *Message, err error)
}

// ErrorFunc makes a function an [ErrorHandler].
type ErrorFunc func(ctx context.Context, message *Message, err error)

// HandleError calls the function.
func (f ErrorFunc) HandleError(ctx context.Context, message *Message, err error) {
	f(ctx, message, err)
}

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

// panicError is a recovered panic. The verb %+v adds its stack.
type panicError struct {
	value any
	stack []byte
}

func (p *panicError) Error() string { return fmt.Sprint("panic: ", p.value) }

func (p *panicError) Unwrap() error {
	err, _ := p.value.(error)
	return err
}

func (p *panicError) Format(out fmt.State, verb rune) {
	if fmt.Fprint(out, p.Error()); verb == 'v' && out.Flag('+') {
		fmt.Fprintf(out, "\n%s", p.stack)
	}
}

var errGoexit = errors.New("the handler did not return")

// call runs the handler and reports its verdict, even if it panics or ends its goroutine.
func (w *Worker) call(ctx context.Context, message *Message, report func(_ verdict, late bool)) {
	outcome, failed := verdict{verb: "nack", Reason: errGoexit.Error()}, errGoexit
	defer func() {
		if value := recover(); value != nil {
			failed = &panicError{value, debug.Stack()}
			outcome.Reason = failed.Error()
		}
		// The hook may end the goroutine too.
		defer report(outcome, errors.Is(ctx.Err(), context.DeadlineExceeded))
		if failed != nil {
			w.handleError(ctx, message, failed)
		}
	}()
	var decided *decision
	switch err := w.handler(ctx, message); {
	case err == nil:
		outcome, failed = verdict{verb: "ack"}, nil
	case errors.As(err, &decided):
		outcome = verdict{verb: decided.verb, Delay: decided.delay, Reason: err.Error()}
		failed = nil
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		outcome.Reason, failed = err.Error(), nil
	default:
		outcome.Reason, failed = err.Error(), err
	}
}

func (w *Worker) handleError(ctx context.Context, message *Message, err error) {
	defer func() {
		if value := recover(); value != nil {
			w.logError("OnError failed", message, &panicError{value, debug.Stack()})
		}
	}()
	if w.options.OnError != nil {
		w.options.OnError.HandleError(ctx, message, err)
	} else {
		w.logError("a handler failed", message, err)
	}
}

func (w *Worker) logError(subject string, message *Message, err error) {
	args := []any{"queue", w.queue.name, "id", message.ID, "error", err}
	causes := hiddenCauses(err, 20)
	if causes != nil {
		args = append(args, "causes", strings.Join(causes, "; "))
	}
	if panicked, ok := err.(*panicError); ok {
		args[5] = panicked.Error() // Some loggers would add the stack a second time.
		args = append(args, "stack", string(panicked.stack))
	}
	cause := fmt.Sprintf("%s %T %v %v", w.queue.name, err, err, causes)
	w.queue.client.transport.log.error(cause, subject, args...)
}

// hiddenCauses returns the texts of the wrapped errors that their wrappers do not include.
func hiddenCauses(err error, depth int) (texts []string) {
	causes := []error{errors.Unwrap(err)}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		causes = joined.Unwrap()
	}
	for _, cause := range causes {
		if cause == nil || depth == 0 {
			continue
		}
		if text := fmt.Sprint(cause); !strings.Contains(fmt.Sprint(err), text) {
			texts = append(texts, text)
		}
		texts = append(texts, hiddenCauses(cause, depth-1)...)
	}
	return texts
}

// handlerKey marks the contexts of a client's handlers.
type handlerKey struct{ client *Client }

// valuesOf hides the end of a context, since handlers go on for the grace period.
type valuesOf struct{ context.Context }

func (valuesOf) Deadline() (time.Time, bool) { return time.Time{}, false }
func (valuesOf) Done() <-chan struct{}       { return nil }
func (valuesOf) Err() error                  { return nil }
