// Package plugin has the types that all kinds of Millrace plugins share.
//
// A plugin is a main package whose init function calls Register of one of the packages filter,
// router, transform, admission, stateful and migrating. The package plugintest runs it in tests.
package plugin

// Description is the plugin's metadata, which is stored with the version and shown to users.
type Description struct {
	Name    string // Matches [A-Za-z][A-Za-z0-9._-]{0,79}.
	Version string // Matches [A-Za-z0-9._+-]{1,64}.
	Summary string // One sentence, of at most 1 KiB.

	// ConfigSchema is the JSON Schema (2020-12) that the broker checks each configuration against.
	// If it is empty, any object passes.
	ConfigSchema string
	// Destinations documents the destination names that are built into the plugin.
	Destinations []Destination
}

// Destination is a destination name that is built into a plugin.
type Destination struct {
	Name    string
	Summary string
}

// Wishes are the parts of each event that a plugin reads. Only these are copied into the sandbox.
type Wishes struct {
	// Attributes has names of CloudEvents attributes, such as "type" or "partitionkey". There may
	// be 62 besides "id" and "source".
	Attributes []string
	// Body requests the event's data.
	Body bool
	// Timers requests the attributes that [Event.Timer] reads.
	Timers bool
}

// Plugin is what all kinds of configured plugins have in common.
type Plugin interface {
	// Wishes is called once, after the plugin has been configured.
	Wishes() Wishes
}
