package plugintest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/migrating"
	"millrace.invalid/sdk/plugin"
	"millrace.invalid/sdk/state"
	"millrace.invalid/sdk/stateful"
)

const migratedKeysMax = 100

// Stateful runs a stateful plugin against a state that starts empty. Its clock stands still, unless
// [Stateful.Advance] or an event's AcceptedAt moves it.
type Stateful struct {
	*harness
	values map[string]storedValue
	timers map[string]timer
}

// Firing is the result of a timer that fired.
type Firing struct {
	Key     string
	Due     time.Time
	Outputs []plugin.Output
	Err     error
}

// NewStateful configures a stateful plugin. Its error has each [plugin.Problem] of the
// configuration.
func NewStateful[C any, P stateful.Plugin](
	configure func(C, []string) (P, error), setup Setup,
) (*Stateful, error) {
	configured, err := newHarness(instance.NewFactory(configure), setup)
	if err != nil {
		return nil, err
	}
	return &Stateful{harness: configured}, nil
}

// Handle returns the event's outputs, or a [plugin.Failure]. A failed event changes neither the
// state nor the timers. Only [Stateful.Advance] fires timers.
func (h *Stateful) Handle(event Event) ([]plugin.Output, error) {
	h.now = event.acceptedAt(h.now)
	b := &broker{
		values:     changesTo(h.values),
		timers:     changesTo(h.timers),
		extensions: event.extensions(),
	}

	method := h.instance.Plugin.(stateful.Plugin).Handle
	outputs, err := decide(h.harness, b, event, method, h.checkOutputs)
	if err == nil {
		h.values = b.values.entries
		h.timers = b.timers.entries
	}
	return outputs, err
}

// Advance moves the clock, and fires the timers that become due, in order.
func (h *Stateful) Advance(duration time.Duration) []Firing {
	until := h.now.Add(duration)

	var firings []Firing
	for len(h.timers) > 0 {
		next := slices.MinFunc(slices.Collect(maps.Values(h.timers)), compareTimers)
		if next.due.After(until) {
			break
		}

		delete(h.timers, next.key)
		outputs, err := h.Handle(next.event())
		firings = append(firings, Firing{next.key, next.due, outputs, err})
	}

	h.now = until
	return firings
}

// Migrate replaces the state with what the plugin makes of the old entries. Pending timers are
// kept. A failure leaves the state unchanged.
func (h *Stateful) Migrate(old ...state.OldEntry) error {
	migrator, canMigrate := h.instance.Plugin.(migrating.Plugin)
	if !canMigrate {
		return errors.New("the plugin has no method Migrate(state.OldEntry) error")
	}
	sorted := slices.SortedFunc(slices.Values(old), func(left, right state.OldEntry) int {
		return strings.Compare(left.Key, right.Key)
	})

	var migrated map[string]storedValue
	for entries := range slices.Chunk(sorted, migratedKeysMax) {
		b := &broker{values: changesTo(migrated)}
		for _, entry := range entries {
			if err := h.call(b, func() error { return migrator.Migrate(entry) }); err != nil {
				return err
			}
		}
		migrated = b.values.entries
	}

	h.values = migrated
	return nil
}

// State returns the values of all keys that have not expired.
func (h *Stateful) State() map[string]string {
	values := map[string]string{}
	for key, stored := range h.values {
		if stored.isLiveAt(h.now) {
			values[key] = stored.value
		}
	}
	return values
}

func compareTimers(left, right timer) int {
	if order := left.due.Compare(right.due); order != 0 {
		return order
	}
	return strings.Compare(left.key, right.key)
}

func (t timer) event() Event {
	attributes := map[string]string{
		"id":      fmt.Sprintf("%s@%d", t.key, t.due.UnixMilli()),
		"source":  "/topics/test/subscriptions/test",
		"subject": t.key,
		"time":    t.due.Format(time.RFC3339Nano),
	}
	maps.Copy(attributes, t.extensions)
	return Event{Type: plugin.TimerType, Attributes: attributes, Data: t.data, AcceptedAt: t.due}
}
