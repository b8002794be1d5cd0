// Package admission makes a program a plugin that checks each event before its topic stores it.
package admission

import (
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
)

// Plugin is a configured admission plugin.
type Plugin interface {
	plugin.Plugin
	// Admit accepts the event, with a change unless that is nil. An error refuses the event, and
	// the publisher gets its text: see [plugin.Refuse].
	Admit(event *plugin.Event) (*plugin.Change, error)
}

// Register makes this the program's plugin. Call it from an init function.
//
// configure gets the configuration, decoded from JSON.
func Register[C any, P Plugin](
	description plugin.Description, configure func(config C) (P, error),
) {
	instance.Register(description, func(config C, _ []string) (P, error) {
		return configure(config)
	})
}
