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
// as the reason; see also [Retry], [RetryAfter] and [Reject].
//
// The context has the values of the one given to [Worker.Run], the message's trace, and the
// deadline of HandlerTimeout. It also ends when the lease is lost or the grace is over. Once it
// has ended, the outcome is ignored.
//
// After a return of nil, the handler counts as running until the sends and other calls with an
// effect that were begun with its context, or one derived from it, have their results.
type Handler func(ctx context.Context, message *Message) error

// BatchHandler is like a [Handler] for several messages. Its outcome is the verdict of each one
// that it has not settled itself, as with [Queue.Reject]. Its context has no message's trace.
type BatchHandler func(ctx context.Context, messages []*Message) error

// ErrorHandler gets each error and panic of a [Handler], on its goroutine and with its context,
// before the message is nacked. It does not get a retry, a reject or the error of the ended
// context. If it panics, that is logged and changes nothing.
//
// For a [BatchHandler], it is called for each message that the handler has not settled itself.
type ErrorHandler interface {
	HandleError(ctx context.Context, message *Message, err error)
}

// ErrorFunc makes a function an [ErrorHandler].
type ErrorFunc func(ctx context.Context, message *Message, err error)

// HandleError calls the function.
func (f ErrorFunc) HandleError(ctx context.Context, message *Message, err error) {
	f(ctx, message, err)
}

// Retry returns an error with which a handler gets its message again after the queue's
// retry_seconds. Unlike other errors, it is not logged and does not slow the worker down. The
// reason may be nil.
func Retry(reason error) error { return &decision{"nack", nil, reason} }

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

// ending is how a call of the handler has ended.
type ending struct {
	outcome   verdict
	hasFailed bool // With an error or a panic, and not with a retry or reject.
	isLate    bool
}

// call runs the handler and reports its ending, even if it panics or ends its goroutine.
func (w *Worker) call(ctx context.Context, jobs []*job, report func(ending)) {
	outcome := verdict{verb: "nack", Reason: errGoexit.Error()}
	failed := errGoexit
	defer func() {
		if value := recover(); value != nil {
			failed = &panicError{value, debug.Stack()}
			outcome.Reason = failed.Error()
		}
		// The hook may end the goroutine too.
		defer report(ending{outcome, failed != nil, errors.Is(ctx.Err(), context.DeadlineExceeded)})
		if failed != nil {
			w.handleError(ctx, jobs, failed)
		}
	}()

	var decided *decision
	switch err := w.runHandler(ctx, jobs); {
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

// runHandler also waits for the calls that the handler has begun.
func (w *Worker) runHandler(ctx context.Context, jobs []*job) error {
	ctx, calls := withOwnCalls(ctx)
	messages := make([]*Message, len(jobs))
	for at, j := range jobs {
		messages[at] = j.message
		j.calls.Store(calls)
	}

	if err := w.handler(ctx, messages); err != nil {
		return err
	}
	return calls.await(ctx)
}

func (w *Worker) handleError(ctx context.Context, jobs []*job, err error) {
	affected := jobs
	if w.takesBatches {
		affected = filter(jobs, func(j *job) bool { return j.ownVerb.Load() == nil })
	}
	if w.options.OnError == nil || len(affected) == 0 {
		w.logError("a handler failed", jobs[0].message, err)
		return
	}

	for _, j := range affected {
		w.callHook(ctx, j.message, err)
	}
}

func (w *Worker) callHook(ctx context.Context, message *Message, err error) {
	defer func() {
		if value := recover(); value != nil {
			w.logError("OnError failed", message, &panicError{value, debug.Stack()})
		}
	}()
	w.options.OnError.HandleError(ctx, message, err)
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
