package plugintest

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"millrace.invalid/sdk/internal/host"
)

// The broker's limits for a key, a value and an event. Those for a subscription are not checked.
const (
	keyBytesMax     = 256
	valueBytesMax   = 64 << 10
	changedKeysMax  = 1000
	changedBytesMax = 1 << 20
	timerDelayMax   = 100 * 365 * 24 * time.Hour
)

type storedValue struct {
	value     string
	expiresAt time.Time // Zero if the value never expires.
}

func (v storedValue) isLiveAt(now time.Time) bool {
	return v.expiresAt.IsZero() || now.Before(v.expiresAt)
}

type timer struct {
	key        string
	due        time.Time
	data       string
	extensions map[string]string
}

// changes is one call's copy of the state or the timers.
type changes[V any] struct {
	entries      map[string]V
	bytesByKey   map[string]int
	changedBytes int
}

func changesTo[V any](entries map[string]V) *changes[V] {
	copied := &changes[V]{entries: map[string]V{}, bytesByKey: map[string]int{}}
	maps.Copy(copied.entries, entries)
	return copied
}

// write stores an entry whose value has valueBytes, or deletes the key if entry is nil.
func (c *changes[V]) write(key string, entry *V, valueBytes int) host.Refusal {
	if key == "" || len(key) > keyBytesMax {
		return host.BadKey
	}

	earlierBytes, isChanged := c.bytesByKey[key]
	changedBytes := c.changedBytes - earlierBytes + len(key) + valueBytes
	hasTooManyKeys := !isChanged && len(c.bytesByKey) == changedKeysMax
	if valueBytes > valueBytesMax || changedBytes > changedBytesMax || hasTooManyKeys {
		return host.TooLarge
	}

	c.bytesByKey[key] = len(key) + valueBytes
	c.changedBytes = changedBytes
	if entry == nil {
		delete(c.entries, key)
	} else {
		c.entries[key] = *entry
	}
	return host.Accepted
}

// state returns the call's state. If it has none, the call fails, and continues on an empty one.
func (b *broker) state() *changes[storedValue] {
	if b.values == nil {
		b.end("plugin_trap", "only a stateful plugin has state, and only while it handles an event")
		return changesTo[storedValue](nil)
	}
	return b.values
}

// pendingTimers is like state, for the timers.
func (b *broker) pendingTimers() *changes[timer] {
	if b.timers == nil {
		b.end("plugin_trap", "only a stateful plugin that handles an event can change timers")
		return changesTo[timer](nil)
	}
	return b.timers
}

func (b *broker) find(key string) (stored storedValue, isFound bool) {
	stored, isFound = b.state().entries[key]
	if !isFound || !stored.isLiveAt(b.harness.now) {
		return storedValue{}, false
	}
	return stored, true
}

func (b *broker) Get(key string) []byte {
	b.lock.Lock()
	defer b.lock.Unlock()

	stored, isFound := b.find(key)
	if !isFound {
		return nil
	}
	return []byte(stored.value)
}

func (b *broker) GetMany(keys []string) [][]byte {
	values := make([][]byte, len(keys))
	for position, key := range keys {
		values[position] = b.Get(key)
	}
	return values
}

func (b *broker) Put(key string, value []byte, ttlMs int64) host.Refusal {
	b.lock.Lock()
	defer b.lock.Unlock()

	stored := storedValue{value: string(value)}
	if ttlMs != host.NoTTL {
		stored.expiresAt = b.harness.now.Add(time.Duration(ttlMs) * time.Millisecond)
	}
	return b.state().write(key, &stored, len(value))
}

func (b *broker) Delete(key string) host.Refusal {
	b.lock.Lock()
	defer b.lock.Unlock()
	return b.state().write(key, nil, 0)
}

func (b *broker) Add(key string, number int64) (int64, host.Refusal) {
	b.lock.Lock()
	defer b.lock.Unlock()

	stored, isFound := b.find(key)
	if !isFound {
		stored.value = "0"
	}
	before, err := strconv.ParseInt(stored.value, 10, 64)
	if err != nil {
		return 0, host.NoNumber
	}

	sum := saturatingSum(before, number)
	stored.value = strconv.FormatInt(sum, 10)
	if refusal := b.state().write(key, &stored, len(stored.value)); refusal != host.Accepted {
		return 0, refusal
	}
	return sum, host.Accepted
}

func saturatingSum(left, right int64) int64 {
	switch sum := left + right; {
	case right > 0 && sum < left:
		return math.MaxInt64
	case right < 0 && sum > left:
		return math.MinInt64
	default:
		return sum
	}
}

func (b *broker) Scan(prefix, after string, limit uint32) []host.Entry {
	b.lock.Lock()
	defer b.lock.Unlock()

	var page []host.Entry
	for _, key := range slices.Sorted(maps.Keys(b.state().entries)) {
		stored, isLive := b.find(key)
		if isLive && key > after && strings.HasPrefix(key, prefix) && len(page) < int(limit) {
			page = append(page, host.Entry{Key: key, Value: []byte(stored.value)})
		}
	}
	return page
}

func (b *broker) SetTimer(key string, atMs int64, data []byte) host.Refusal {
	b.lock.Lock()
	defer b.lock.Unlock()

	pending := b.pendingTimers()
	due := time.UnixMilli(atMs).UTC()
	if delay := due.Sub(b.harness.now); delay <= 0 || delay > timerDelayMax {
		return host.BadTime
	}
	if strings.ContainsFunc(key, unicode.IsControl) {
		return host.BadKey
	}
	return pending.write(key, &timer{key, due, string(data), b.extensions}, len(data))
}

func (b *broker) CancelTimer(key string) host.Refusal {
	b.lock.Lock()
	defer b.lock.Unlock()

	pending := b.pendingTimers()
	if strings.ContainsFunc(key, unicode.IsControl) {
		return host.BadKey
	}
	return pending.write(key, nil, 0)
}
