package plugin

import (
	"encoding/json"
	"time"
)

// TimerType is the type of a timer's event.
const TimerType = "millrace.timer"

// Event has the parts of an event that the plugin requested in its [Wishes].
type Event struct {
	// Attributes has an element for each requested attribute.
	Attributes []Attribute
	// AcceptedAt is when the broker accepted the event, in UTC. A replay sees the same time.
	AcceptedAt time.Time
	// Body is the data. It is nil if the event has none, or if the plugin did not request it.
	Body []byte
}

// Attribute is a requested attribute of an event.
type Attribute struct {
	Name      string
	Value     string
	IsPresent bool
}

// Attribute returns the attribute with this CloudEvents name, or "" if the event lacks it. It
// panics if the plugin's [Wishes] do not list the attribute.
func (e *Event) Attribute(name string) string {
	value, _ := e.LookupAttribute(name)
	return value
}

// LookupAttribute is like [Event.Attribute], and also reports whether the event has the attribute.
func (e *Event) LookupAttribute(name string) (value string, isPresent bool) {
	for _, attribute := range e.Attributes {
		if attribute.Name == name {
			return attribute.Value, attribute.IsPresent
		}
	}
	panic("the plugin's Wishes do not request the attribute " + name)
}

// Timer returns the timer's key if the event is a timer that fired. It needs Wishes.Timers.
func (e *Event) Timer() (key string, isTimer bool) {
	if e.Attribute("type") != TimerType {
		return "", false
	}
	return e.Attribute("subject"), true
}

// JSON decodes the data into target, as [json.Unmarshal] does. Its error rejects the event with
// the code no_data or invalid_data.
func (e *Event) JSON(target any) error {
	if e.Body == nil {
		return noData()
	}
	if err := json.Unmarshal(e.Body, target); err != nil {
		return invalidData(err)
	}
	return nil
}

// Object returns the data, which must be a JSON object. It has the errors of [Event.JSON].
func (e *Event) Object() (*Object, error) {
	if e.Body == nil {
		return nil, noData()
	}
	object, err := ParseObject(e.Body)
	if err != nil {
		return nil, invalidData(err)
	}
	return object, nil
}

func noData() error {
	return Refuse("/data", "no_data", "the event carries no data")
}

func invalidData(cause error) error {
	return Refuse("/data", "invalid_data", cause.Error())
}
