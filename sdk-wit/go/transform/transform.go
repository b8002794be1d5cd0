// Package transform makes a program a plugin that turns each event into zero or more outputs.
package transform

import (
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
)

// Plugin is a configured transform.
type Plugin interface {
	plugin.Plugin
	// Transform returns the outputs that replace the event. None drops the event.
	Transform(event *plugin.Event) ([]plugin.Output, error)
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
