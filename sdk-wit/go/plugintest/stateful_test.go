package plugintest_test

import (
	"testing"
	"time"

	"millrace.invalid/sdk/plugin"
	"millrace.invalid/sdk/plugintest"
	"millrace.invalid/sdk/state"
	"millrace.invalid/sdk/timers"
)

// newReminder returns a plugin that counts each subject, and reminds of it after a minute.
func newReminder() *plugintest.Stateful {
	script := scripted{
		wishes:  plugin.Wishes{Attributes: []string{"partitionkey"}, Body: true, Timers: true},
		run:     remind,
		migrate: state.OldEntry.Keep,
	}
	return must(plugintest.NewStateful(script.configure, plugintest.Setup{}))
}

func remind(event *plugin.Event) ([]plugin.Output, error) {
	if _, isTimer := event.Timer(); isTimer {
		return []plugin.Output{{Data: append(event.Body, event.Attribute("partitionkey")...)}}, nil
	}

	key := event.Attribute("subject")
	must(state.Add(key, 1))
	if event.Attribute("type") == "paid" {
		return nil, timers.Cancel(key)
	}
	err := timers.Set(key, event.AcceptedAt.Add(time.Minute), []byte("for "))
	return []plugin.Output{{Set: map[string]string{event.Attribute("type"): "seen"}}}, err
}

func about(eventType, subject string) plugintest.Event {
	attributes := map[string]string{"subject": subject, "partitionkey": "p" + subject}
	return plugintest.Event{Type: eventType, Attributes: attributes}
}

func TestTimersFireInOrderWithTheirDataAndExtensions(t *testing.T) {
	reminder := newReminder()
	for _, subject := range []string{"c", "b", "a", "paid"} {
		must(reminder.Handle(about("order", subject)))
	}
	expect(t, reminder.Advance(59*time.Second), nil)
	must(reminder.Handle(about("order", "a")))
	must(reminder.Handle(about("paid", "paid")))

	firing := func(key string, delay time.Duration) plugintest.Firing {
		outputs := []plugin.Output{{Data: []byte("for p" + key)}}
		return plugintest.Firing{Key: key, Due: plugintest.Start.Add(delay), Outputs: outputs}
	}
	expect(t, reminder.Advance(time.Hour), []plugintest.Firing{
		firing("b", time.Minute), firing("c", time.Minute), firing("a", 119*time.Second),
	})
	expect(t, reminder.Advance(time.Hour), nil)
}

func TestAnEventWithAnInvalidOutputChangesNothing(t *testing.T) {
	reminder := newReminder()

	_, err := reminder.Handle(about("id", "a"))

	expect(t, plugintest.Code(err), "plugin_contract")
	expect(t, reminder.State(), map[string]string{})
	expect(t, reminder.Advance(time.Hour), nil)
}

func TestAMigrationReplacesTheStateAndKeepsLifetimesAndTimers(t *testing.T) {
	reminder := newReminder()
	must(reminder.Handle(about("order", "old")))

	expect(t, plugintest.Code(reminder.Migrate(state.OldEntry{Key: ""})), "bad_key")
	expect(t, reminder.State(), map[string]string{"old": "1"})

	expect(t, reminder.Migrate(
		state.OldEntry{Key: "lasting", Value: []byte("1")},
		state.OldEntry{Key: "brief", Value: []byte("5"), Expires: true, TTL: time.Minute},
	), nil)
	must(reminder.Handle(about("paid", "brief")))
	expect(t, reminder.State(), map[string]string{"lasting": "1", "brief": "6"})

	expect(t, len(reminder.Advance(time.Minute)), 1)
	expect(t, reminder.State(), map[string]string{"lasting": "1"})
}

func TestOnlyAStatefulPluginHasState(t *testing.T) {
	err := runOnce(plugintest.Setup{}, func(*plugin.Event) error { return state.Put("a", nil) })
	expect(t, plugintest.Code(err), "plugin_trap")
}
