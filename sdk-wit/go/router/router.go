// Package router makes a program a plugin that chooses the destinations of each event.
package router

import (
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
)

// Plugin is a configured router.
type Plugin interface {
	plugin.Plugin
	// Route returns destinations that the subscription declares. None drops the event.
	Route(event *plugin.Event) ([]string, error)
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
