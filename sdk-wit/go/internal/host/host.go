// Package host has the functions that the broker provides. In the sandbox they are imports, which
// are linked only if the plugin calls them. Elsewhere they call the harness of the current test.
//
// Keys and names must have passed [Text]. A value is nil if it is missing.
package host

import "unicode/utf8"

// Refusal is the outcome of a change to the state or the timers.
type Refusal uint8

// The refusals, in the order of the enums in wit/plugin.wit.
const (
	Accepted Refusal = iota
	BadKey
	TooLarge
	Full
	NoNumber
	BadTime = NoNumber
)

// NoTTL is the lifetime of a value that never expires.
const NoTTL = -1

// Entry is a key of the state with its value.
type Entry struct {
	Key   string
	Value []byte
}

// Broker is what a harness provides in place of the broker.
type Broker interface {
	Log(level uint32, message string)

	Row(name, key string) []byte
	FloorRow(name, key string) []byte
	HMAC(name, key string, data []byte) []byte

	Get(key string) []byte
	GetMany(keys []string) [][]byte
	Put(key string, value []byte, ttlMs int64) Refusal
	Delete(key string) Refusal
	Add(key string, number int64) (int64, Refusal)
	Scan(prefix, after string, limit uint32) []Entry

	SetTimer(key string, atMs int64, data []byte) Refusal
	CancelTimer(key string) Refusal
}

// Harness is set while a harness calls its plugin.
var Harness Broker

// Text returns its argument, and panics if that is not valid UTF-8. A Go string may hold any bytes,
// but the broker would trap on them, which fails the whole batch.
func Text(text string) string {
	if !utf8.ValidString(text) {
		panic("a key or name is not valid UTF-8; encode binary keys, for example in hexadecimal")
	}
	return text
}
