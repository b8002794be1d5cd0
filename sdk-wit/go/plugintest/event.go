package plugintest

import (
	"cmp"
	"maps"
	"time"

	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
)

// Event is a complete event for a test. All of its fields are optional.
type Event struct {
	// Type is "test" by default.
	Type string
	// Attributes has any other attributes. By default, "id" is "test-1" and "source" is "/test".
	Attributes map[string]string
	// Data is the event's data, which may be any bytes. If it is empty, the event has none.
	Data string
	// AcceptedAt is the time of the harness by default.
	AcceptedAt time.Time
}

// requestedBy returns the parts of the event that the broker would pass to the plugin.
func (e Event) requestedBy(receiver *instance.Instance, now time.Time) *plugin.Event {
	attributes := map[string]string{
		"specversion": "1.0",
		"id":          "test-1",
		"source":      "/test",
		"type":        cmp.Or(e.Type, "test"),
	}
	maps.Copy(attributes, e.Attributes)

	event := &plugin.Event{AcceptedAt: e.acceptedAt(now)}
	for _, name := range receiver.Attributes {
		value, isPresent := attributes[name]
		attribute := plugin.Attribute{Name: name, Value: value, IsPresent: isPresent}
		event.Attributes = append(event.Attributes, attribute)
	}
	if receiver.ReadsBody && e.Data != "" {
		event.Body = []byte(e.Data)
	}
	return event
}

func (e Event) acceptedAt(now time.Time) time.Time {
	if !e.AcceptedAt.IsZero() {
		now = e.AcceptedAt
	}
	return time.UnixMilli(now.UnixMilli()).UTC()
}

// extensions returns the attributes that a timer inherits from the event that sets it.
func (e Event) extensions() map[string]string {
	extensions := map[string]string{}
	for name, value := range e.Attributes {
		switch name {
		case "specversion", "id", "source", "type", "subject", "time":
		case "datacontenttype", "dataschema", "deduplicationid", "deliverat", "expirytime":
		default:
			extensions[name] = value
		}
	}
	return extensions
}
