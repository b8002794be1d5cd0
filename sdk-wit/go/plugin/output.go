package plugin

import "time"

// Output is an event to deliver. The zero value delivers the unchanged event to all of the
// subscription's destinations.
type Output struct {
	// To names destinations that the subscription declares. None means all of them.
	To []string
	// Data replaces the event's data unless it is nil. It does not change "datacontenttype".
	Data []byte
	// Set has the attributes to add or replace. Their names match [a-z0-9]{1,64}.
	Set map[string]string
	// Remove names the attributes to remove.
	Remove []string
	// Delay overrides the publisher's and the queue's delay unless it is nil. See [Delay].
	Delay *time.Duration
}

// Delay returns a value for Output.Delay.
func Delay(delay time.Duration) *time.Duration {
	return &delay
}

// Change has the edits that an admission plugin makes before the event is stored. Its fields mean
// the same as those of [Output].
type Change struct {
	Data   []byte
	Set    map[string]string
	Remove []string
}
