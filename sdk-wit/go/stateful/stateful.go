// Package stateful makes a program a transform that can use the packages state and timers.
package stateful

import (
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
)

// Plugin is a configured stateful plugin.
type Plugin interface {
	plugin.Plugin
	// Handle returns the outputs that replace an event or a timer. None drops the event. If it
	// fails, its changes to the state and the timers are discarded.
	Handle(event *plugin.Event) ([]plugin.Output, error)
}

// Register makes this the program's plugin. Call it from an init function.
//
// configure gets the configuration, decoded from JSON, and the names of the subscription's
// destinations. There are no names if the configuration is only being tested.
func Register[C any, P Plugin](
	description plugin.Description, configure func(config C, destinations []string) (P, error),
) {
	instance.Register(description, configure)
}
