package millrace

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The kinds of an [Error], for [errors.Is].
var (
	// ErrInvalidArgument means that an option or an event cannot be used. Nothing was sent.
	ErrInvalidArgument = errors.New("invalid argument")
	// ErrBadAddress means that a URL is invalid, or that what answers there is not a broker.
	ErrBadAddress = errors.New("bad address")
	// ErrCertificate means that a certificate cannot be loaded or is not trusted.
	ErrCertificate = errors.New("bad certificate")
	// ErrAuth means that the token is missing or invalid, or lacks a permission.
	ErrAuth = errors.New("not authorized")
	// ErrUnavailable means that no node served the request in time. It had no effect.
	ErrUnavailable = errors.New("unavailable")
	// ErrOutcomeUnknown means that the request may have taken effect. Repeating it as a new
	// request can make a duplicate.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrEarlierEventFailed means that the event would have overtaken a failed one with its key.
	ErrEarlierEventFailed = errors.New("an earlier event failed")
	// ErrHandlersStuck means that handlers that ignore their context occupy the whole worker.
	ErrHandlersStuck = errors.New("handlers stuck")
	// ErrClosed means that the client is closed.
	ErrClosed = errors.New("closed")

	// ErrRefused means that the broker refused the request or event. The kinds below match it too.
	ErrRefused = errors.New("refused")
	// ErrNotFound means that the topic, queue or other resource does not exist.
	ErrNotFound = fmt.Errorf("%w: not found", ErrRefused)
	// ErrTooLarge means that the event or request is too large.
	ErrTooLarge = fmt.Errorf("%w: too large", ErrRefused)
	// ErrQueueFull means that a queue stayed full until the client's timeout.
	ErrQueueFull = fmt.Errorf("%w: queue full", ErrRefused)
	// ErrRateLimited means that a rate limit or quota lasts longer than the client's timeout.
	ErrRateLimited = fmt.Errorf("%w: rate limited", ErrRefused)
	// ErrLeaseLost means that the leases of Error.Receipts had ended. The others were settled.
	ErrLeaseLost = fmt.Errorf("%w: lease lost", ErrRefused)
)

// Error is the type of all errors of this package. [errors.Is] matches its kind, and the error
// of the context if that ended the call.
type Error struct {
	Code       string // The broker's error code, or one of the library's.
	Detail     string
	Pointer    string        // The field, header or parameter that the broker refused, if any.
	Status     int           // Zero if there was no response.
	RequestID  string        // Empty if there was no response.
	RetryAfter time.Duration // How long the broker asked to wait.
	Receipts   []string      // With ErrLeaseLost, the receipts that had no lease.

	kind      error
	cause     error
	last      *Error // With ErrOutcomeUnknown. It is not wrapped: its kind promises "no effect".
	transient bool   // Another attempt may succeed.
	inDoubt   bool   // This attempt may have had an effect.
}

func (e *Error) Error() string {
	if e.RequestID != "" {
		return fmt.Sprintf("millrace: %s: %s (request %s)", e.Code, e.Detail, e.RequestID)
	}
	return fmt.Sprintf("millrace: %s: %s", e.Code, e.Detail)
}

// Is reports whether target is the kind of the error.
func (e *Error) Is(target error) bool { return errors.Is(e.kind, target) }

// Unwrap returns the error of the context, the network or the encoder, if there is one.
func (e *Error) Unwrap() error { return e.cause }

// orNil keeps a nil pointer from becoming an error that is not nil.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

var ownCodes = map[error]string{
	ErrInvalidArgument:    "invalid_argument",
	ErrBadAddress:         "bad_address",
	ErrCertificate:        "bad_certificate",
	ErrAuth:               "bad_token",
	ErrUnavailable:        "unreachable",
	ErrOutcomeUnknown:     "outcome_unknown",
	ErrEarlierEventFailed: "earlier_event_failed",
	ErrHandlersStuck:      "handlers_stuck",
	ErrClosed:             "closed",
}

// failure makes an error of the library's own. The format may have a %w.
func failure(kind error, format string, args ...any) *Error {
	text := fmt.Errorf(format, args...)
	return &Error{
		Code: ownCodes[kind], Detail: text.Error(),
		kind: kind, cause: errors.Unwrap(text), transient: kind == ErrUnavailable,
	}
}

func closedError() *Error { return failure(ErrClosed, "the client is closed") }

func interrupted(ctx context.Context) *Error {
	return &Error{Code: "cancelled", Detail: ctx.Err().Error(), cause: ctx.Err()}
}

// interruptedAfter also names the failure that the call was retrying, if there is one.
func interruptedAfter(ctx context.Context, last *Error) *Error {
	err := interrupted(ctx)
	if last != nil {
		err.Detail += " after " + last.Code + ": " + last.Detail
	}
	return err
}

// unknown is the final error of a request of which an attempt may have taken effect.
func unknown(last *Error) *Error {
	const format = "the request may have taken effect; it ended with %s: %s"
	err := failure(ErrOutcomeUnknown, format, last.Code, last.Detail)
	err.Status, err.RequestID, err.cause, err.last = last.Status, last.RequestID, last.cause, last
	return err
}

// problem is the broker's error document, for a request or for one event of it.
type problem struct {
	Code, Detail, Pointer string
	Status                int
	Errors                []problem // All problems, of which the first is this one.
}

func (p problem) text() string {
	text := p.Detail
	if p.Pointer != "" {
		text += " (at " + p.Pointer + ")"
	}
	for i := 1; i < len(p.Errors); i++ {
		text += "; " + p.Errors[i].text()
	}
	return text
}

func (p problem) toError(from *response) *Error {
	kind := ErrRefused
	switch {
	case p.Code == "queue_full":
		kind = ErrQueueFull
	case p.Code == "too_many_wrong_tokens", p.Status == 401, p.Status == 403:
		kind = ErrAuth
	case p.Status == 404:
		kind = ErrNotFound
	case p.Status == 413:
		kind = ErrTooLarge
	case p.Status == 429:
		kind = ErrRateLimited
	case p.Status >= 500:
		kind = ErrUnavailable
	}
	return &Error{
		Code: p.Code, Detail: p.text(), Pointer: p.Pointer, Status: p.Status,
		RequestID: from.requestID, RetryAfter: from.retryAfter, kind: kind,
		transient: kind != ErrAuth && (p.Status == 408 || p.Status == 429 || p.Status >= 500),
		inDoubt:   p.Status >= 500 && p.Status != 503 && p.Status != 507,
	}
}
