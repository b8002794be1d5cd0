package export

import (
	"time"

	"millrace.invalid/sdk/internal/abi"
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
)

// Event is the layout of an event.
type Event struct {
	Attributes   abi.List
	AcceptedAtMs int64
	Body         abi.Option
}

// Plugin returns the configured plugin, which has the methods of the kind that registered it.
func Plugin[P any]() P {
	return configured.Plugin.(P)
}

// Batch calls decide for each event, and returns the list of results. write gives each of them the
// layout R.
func Batch[T, R any](
	batch abi.List, decide func(*plugin.Event) (T, error), write func(*R, T, *plugin.Failure),
) abi.Address {
	events := abi.Elements[Event](batch)

	var list abi.Address
	var results []R
	abi.Keep(func() {
		var layout *abi.List
		list, layout = abi.New[abi.List]()
		*layout, results = abi.NewList[R](len(events))
	})

	for position, event := range events {
		decision, failure := Decide(event, decide)
		abi.Keep(func() { write(&results[position], decision, failure) })
	}
	return abi.Finish(list)
}

// Decide calls decide with a copy of the event in Go's heap.
func Decide[T any](layout Event, decide func(*plugin.Event) (T, error)) (T, *plugin.Failure) {
	values := abi.Elements[abi.Option](layout.Attributes)
	event := &plugin.Event{
		Attributes: make([]plugin.Attribute, len(configured.Attributes)),
		AcceptedAt: time.UnixMilli(layout.AcceptedAtMs).UTC(),
		Body:       layout.Body.Bytes(),
	}
	for position, name := range configured.Attributes {
		event.Attributes[position] = plugin.Attribute{
			Name:      name,
			Value:     string(values[position].Bytes()),
			IsPresent: values[position].IsSome,
		}
	}

	random.beginEvent(values)
	var decision T
	failure := instance.Call(func() (err error) {
		decision, err = decide(event)
		return err
	})
	return decision, failure
}
