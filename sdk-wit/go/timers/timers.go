// Package timers has the timers of a stateful plugin. Changes are committed like writes to state.
//
// A timer fires once, after all events accepted before its due time and before all others. Handle
// then gets an event with the timer's data and due time, which [plugin.Event.Timer] recognizes.
//
// Keys are text: a key that is not valid UTF-8 causes a panic.
package timers

import (
	"time"

	"millrace.invalid/sdk/internal/host"
	"millrace.invalid/sdk/plugin"
)

// The errors of a change. A plugin can return them to reject the event.
var (
	ErrBadKey   = plugin.Reject("bad_key", "a timer's key has 1 to 256 bytes of printable text")
	ErrTooLarge = plugin.Reject("change_too_large", "the event's timers are too many or too large")
	ErrFull     = plugin.Reject("state_full", "the subscription has reached its limit of timers")
	ErrBadTime  = plugin.Reject("bad_time", "a timer is due after its event, within 100 years")
)

// Set sets a timer with up to 64 KiB of data. It replaces a pending timer with the same key.
func Set(key string, due time.Time, data []byte) error {
	return errorOf(host.SetTimer(host.Text(key), max(due.UnixMilli(), 0), data))
}

// Cancel cancels the timer with this key, if it is pending.
func Cancel(key string) error {
	return errorOf(host.CancelTimer(host.Text(key)))
}

func errorOf(refusal host.Refusal) error {
	switch refusal {
	case host.Accepted:
		return nil
	case host.BadKey:
		return ErrBadKey
	case host.TooLarge:
		return ErrTooLarge
	case host.Full:
		return ErrFull
	default:
		return ErrBadTime
	}
}
