// The plugin store calls each function of the state, the timers and the log, as an event's type
// says. It is also the plugin `reminder` of ../../timers.
package main

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"millrace.invalid/sdk/log"
	"millrace.invalid/sdk/migrating"
	"millrace.invalid/sdk/plugin"
	"millrace.invalid/sdk/state"
	"millrace.invalid/sdk/timers"
)

func init() {
	migrating.Register(plugin.Description{
		Name:         "store",
		Version:      "1.0.0",
		Summary:      "Uses state and timers.",
		Destinations: []plugin.Destination{{Name: "eu", Summary: "Europe"}},
	}, configure)
}

func main() {}

type Store struct{}

func configure(struct{}, []string) (Store, error) {
	return Store{}, nil
}

func (Store) Wishes() plugin.Wishes {
	return plugin.Wishes{Body: true, Timers: true}
}

func (Store) Migrate(old state.OldEntry) error {
	if old.Key == "unwanted" {
		return plugin.Reject("unwanted_key", old.Key)
	}
	if old.Key == "kept" {
		return old.Keep()
	}

	count, err := strconv.ParseInt(string(old.Value), 10, 64)
	if err == nil {
		_, err = state.Add(strings.ToLower(old.Key), count)
	}
	return err
}

func (Store) Handle(event *plugin.Event) ([]plugin.Output, error) {
	if _, isTimer := event.Timer(); isTimer {
		return []plugin.Output{{Set: map[string]string{"type": "reminder"}}}, nil
	}

	key := event.Attribute("subject")
	switch event.Attribute("type") {
	case "order":
		return nil, timers.Set(key, event.AcceptedAt.Add(time.Second), event.Body)
	case "too-early":
		return nil, timers.Set(key, event.AcceptedAt, nil)
	case "paid":
		return nil, timers.Cancel(key)
	case "large-timer":
		return nil, timers.Set(key, event.AcceptedAt.Add(time.Hour), make([]byte, 64<<10+1))
	case "edit":
		return []plugin.Output{{Set: map[string]string{key: "x"}}}, nil
	case "log":
		log.Tracef("at %s", "trace")
		log.Debugf("at %s", "debug")
		log.Infof("at %s", "info")
		log.Warnf("at %s", "warn")
		log.Errorf("at %s \xff", "error")
		return nil, nil
	}

	answer, err := useState(event.Attribute("type"), key, event.Body)
	if err != nil {
		return nil, fmt.Errorf("wrapped: %w", err)
	}
	data, err := json.Marshal([]any{answer})
	return []plugin.Output{{Data: data}}, err
}

func useState(operation, key string, value []byte) (any, error) {
	switch operation {
	case "get":
		return textOf(state.Get(key)), nil
	case "get-many":
		values := state.GetMany(append(make([]string, 150), strings.Fields(key)...)...)
		return []any{textOf(values[150]), textOf(values[151]), textOf(values[152])}, nil
	case "put":
		return nil, state.Put(key, value)
	case "put-for-an-hour":
		return nil, state.PutFor(key, value, time.Hour)
	case "put-expired":
		return nil, state.PutFor(key, value, 0)
	case "put-large":
		return nil, state.Put(key, make([]byte, 64<<10+1))
	case "put-and-panic":
		panic(state.Put(key, value))
	case "put-binary-key":
		return nil, state.Put("\xff", value)
	case "delete":
		return nil, state.Delete(key)
	case "add":
		return state.Add(key, -5)
	case "add-most":
		_, _ = state.Add(key, math.MaxInt64)
		sum, err := state.Add(key, math.MaxInt64)
		return fmt.Sprint(sum), err
	case "fill":
		return fill(key, value)
	default:
		return scan(key, string(value)), nil
	}
}

// fill writes keys until the event may write no more, and returns how many it wrote.
func fill(prefix string, size []byte) (int, error) {
	valueBytes, err := strconv.Atoi(string(size))
	if err != nil {
		return 0, err
	}

	for count := 0; ; count++ {
		err := state.Put(fmt.Sprintf("%s%04d", prefix, count), make([]byte, valueBytes))
		if err == state.ErrTooLarge {
			return count, nil
		} else if err != nil {
			return 0, err
		}
	}
}

func scan(prefix, after string) string {
	var keys []string
	valueBytes := 0
	for key, value := range state.ScanAfter(prefix, strings.Trim(after, `"`)) {
		keys = append(keys, key)
		valueBytes += len(value)
	}
	return fmt.Sprintf("%d keys from %s, %d bytes", len(keys), keys[0], valueBytes)
}

func textOf(value []byte) any {
	if value == nil {
		return nil
	}
	return string(value)
}
