// Package state is the key-value store of a stateful plugin.
//
// The plugin sees its own writes immediately. They are committed atomically with the event's
// outputs, and discarded if the event fails, so each event takes effect exactly once.
//
// Keys are text: a key that is not valid UTF-8 causes a panic.
package state

import (
	"iter"
	"slices"
	"time"

	"millrace.invalid/sdk/internal/host"
	"millrace.invalid/sdk/plugin"
)

// The errors of a write. A plugin can return them to reject the event.
var (
	ErrBadKey   = plugin.Reject("bad_key", "a key has 1 to 256 bytes")
	ErrTooLarge = plugin.Reject("change_too_large", "the event changes too much of the state")
	ErrFull     = plugin.Reject("state_full", "the subscription's state has reached its limit")
	ErrNoNumber = plugin.Reject("no_number", "the value to add to is not an integer")
)

const (
	getKeysMax = 100
	// A page of the largest values takes 4 MiB.
	scanEntriesMax = 64
)

// Get returns the value of a key, or nil if the key is missing or has expired.
func Get(key string) []byte {
	return host.Get(host.Text(key))
}

// GetMany returns what [Get] would for each key, and is faster.
func GetMany(keys ...string) [][]byte {
	for _, key := range keys {
		host.Text(key)
	}

	values := make([][]byte, 0, len(keys))
	for someKeys := range slices.Chunk(keys, getKeysMax) {
		values = append(values, host.GetMany(someKeys)...)
	}
	return values
}

// Put stores a value of up to 64 KiB that never expires.
func Put(key string, value []byte) error {
	return errorOf(host.Put(host.Text(key), value, host.NoTTL))
}

// PutFor stores a value that expires ttl after the current event was accepted.
func PutFor(key string, value []byte, ttl time.Duration) error {
	return errorOf(host.Put(host.Text(key), value, max(ttl.Milliseconds(), 0)))
}

// Delete deletes a key. A missing key is not an error.
func Delete(key string) error {
	return errorOf(host.Delete(host.Text(key)))
}

// Add adds number to a value that is stored as decimal text, and returns the sum. A missing key
// counts as 0. The key keeps its expiry time, and the sum saturates at the bounds of int64.
func Add(key string, number int64) (int64, error) {
	sum, refusal := host.Add(host.Text(key), number)
	return sum, errorOf(refusal)
}

// Scan iterates over the keys that start with prefix, in byte order, with their values.
func Scan(prefix string) iter.Seq2[string, []byte] {
	return ScanAfter(prefix, "")
}

// ScanAfter is like [Scan], but starts after the given key. It reads a page at a time, so the loop
// may miss its own changes to later keys.
func ScanAfter(prefix, after string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		lastKey := host.Text(after)
		for {
			page := host.Scan(host.Text(prefix), lastKey, scanEntriesMax)
			if len(page) == 0 {
				return
			}

			for _, entry := range page {
				if !yield(entry.Key, entry.Value) {
					return
				}
			}
			lastKey = page[len(page)-1].Key
		}
	}
}

// OldEntry is an entry of the previous version's state.
type OldEntry struct {
	Key     string
	Value   []byte
	Expires bool
	TTL     time.Duration // The remaining lifetime, if the entry expires.
}

// Keep copies the entry to the new state, with its remaining lifetime.
func (e OldEntry) Keep() error {
	if e.Expires {
		return PutFor(e.Key, e.Value, e.TTL)
	}
	return Put(e.Key, e.Value)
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
		return ErrNoNumber
	}
}
