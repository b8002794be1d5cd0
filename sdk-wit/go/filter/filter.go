// Package filter makes a program a plugin that decides whether each event is delivered.
package filter

import (
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
)

// Plugin is a configured filter.
type Plugin interface {
	plugin.Plugin
	// Matches reports whether to deliver the event to all of the subscription's destinations.
	Matches(event *plugin.Event) (bool, error)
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
