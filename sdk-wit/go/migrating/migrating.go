// Package migrating makes a program a stateful plugin that can convert an earlier version's state.
package migrating

import (
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
	"millrace.invalid/sdk/state"
	"millrace.invalid/sdk/stateful"
)

// Plugin is a configured stateful plugin with a migration.
type Plugin interface {
	stateful.Plugin
	// Migrate gets each entry of the old state in key order, and writes to the new state, which
	// starts empty. It cannot change timers. If it fails, the previous version continues.
	Migrate(old state.OldEntry) error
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
