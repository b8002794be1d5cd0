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
// Wait for each send, and return its error. As a safety net, after a return of nil the handler
// counts as running until the sends and other calls with an effect that were begun with its
// context, or one derived from it, have their results. That misses a send which a limiter, a pool
// or another goroutine begins later, or with another context.
type Handler func(ctx context.Context, message *Message) error

// BatchHandler is like a [Handler] for several messages. Its outcome is the verdict of each one
// that it has not settled itself, as with [Queue.Reject]. Its context has no message's trace.
//
// After an error, a panic or a [Reject], the batch is narrowed down instead: the handler gets the
// unsettled messages again in halves, until the bad ones are alone. It can therefore see a message
// several times in one attempt, so a failed call should have no effect, and change no message.
// After 31 failed calls in a row, the rest is nacked. See also [RejectMessage].
type BatchHandler func(ctx context.Context, messages []*Message) error

// ErrorHandler gets each error and panic of a [Handler], on its goroutine and with its context,
// before the message is nacked. It does not get a retry, a reject or the error of the ended
// context. If it panics, that is logged and changes nothing.
//
// For a [BatchHandler], it is called for each message that the error fails and the handler has not
// settled itself. It does not get an error after which the batch is narrowed down.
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
func Retry(reason error) error { return &decision{verb: "nack", reason: reason} }

// RetryAfter returns an error with which a handler gets its message again after a delay, instead
// of the queue's retry_seconds. The reason may be nil.
func RetryAfter(delay time.Duration, reason error) error {
	const longest = 3_162_240_000 * time.Second // The broker refuses more.
	delay = least(greatest(delay, 0), longest)
	return &decision{verb: "nack", delay: ref(seconds(delay)), reason: reason}
}

// Reject returns an error with which a handler dead-letters its message, or deletes it if there
// is no dead-letter queue. The reason may be nil. It names no message, so a batch is narrowed down.
func Reject(reason error) error { return &decision{verb: "reject", reason: reason} }

// RejectMessage is like [Reject] for one message of a batch. The handler then gets the other
// unsettled ones again, in one call. With nil or a message of another call, it is a plain Reject.
func RejectMessage(message *Message, reason error) error {
	rejection := &decision{verb: "reject", reason: reason}
	if message != nil {
		rejection.receipt = message.Receipt
	}
	return rejection
}

type decision struct {
	verb    string
	delay   *int64
	receipt string // Of the message that a rejection names.
	reason  error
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

// invocation is one call of the handler.
type invocation struct {
	jobs      []*job
	atStake   []*job // The messages that an error fails, unless the batch is narrowed down.
	canNarrow bool
}

// ending is how a call of the handler has ended.
type ending struct {
	outcome      verdict
	failure      error  // An error or a panic, but not a retry or reject.
	namedReceipt string // Of the message that a rejection names.
	isLate       bool
}

func failedEnding(err error) ending {
	return ending{outcome: verdict{verb: "nack", Reason: err.Error()}, failure: err}
}

func endingOf(ctx context.Context, err error) ending {
	var decided *decision
	switch {
	case err == nil:
		return ending{outcome: verdict{verb: "ack"}}
	case errors.As(err, &decided):
		outcome := verdict{verb: decided.verb, Delay: decided.delay, Reason: err.Error()}
		return ending{outcome: outcome, namedReceipt: decided.receipt}
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return ending{outcome: verdict{verb: "nack", Reason: err.Error()}}
	}
	return failedEnding(err)
}

// namedAmong returns the job that a rejection names, if it is one of these.
func (e ending) namedAmong(jobs []*job) []*job {
	if e.namedReceipt == "" {
		return nil
	}
	return filter(jobs, func(j *job) bool { return j.receipt == e.namedReceipt })
}

// call runs the handler and reports its ending, even if it panics or ends its goroutine.
func (w *Worker) call(ctx context.Context, in invocation, report func(ending)) {
	end := failedEnding(errGoexit)
	defer func() {
		if value := recover(); value != nil {
			end = failedEnding(&panicError{value, debug.Stack()})
		}
		end.isLate = errors.Is(ctx.Err(), context.DeadlineExceeded)

		// The hook may end the goroutine too.
		defer report(end)
		if end.failure != nil {
			w.handleError(ctx, in, end.failure)
		}
	}()

	end = endingOf(ctx, w.runHandler(ctx, in.jobs))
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

func (w *Worker) handleError(ctx context.Context, in invocation, err error) {
	// A cancelled call is not narrowed down, and fails no other part.
	if ctx.Err() != nil {
		in = invocation{jobs: in.jobs, atStake: in.jobs}
	}

	affected := in.atStake
	if w.takesBatches {
		affected = filter(affected, func(j *job) bool { return j.ownVerb.Load() == nil })
	}
	if in.canNarrow && len(affected) > 0 {
		return
	}
	if w.options.OnError == nil || len(affected) == 0 {
		w.logError("a handler failed", in.jobs[0].message, err)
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
