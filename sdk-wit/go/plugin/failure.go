package plugin

// Failure is an error that fails one event with a code. A plugin may wrap it. Any other error, and
// a panic, reject the event with the code uncaught_error.
type Failure struct {
	Code   string // Stable and machine-readable: [a-z][a-z0-9_]*, at most 64 bytes.
	Detail string // For people. It is truncated to 1 KiB.

	// Pointer is a JSON Pointer into the event, such as "/data/total". Only the publisher whose
	// event an admission plugin refuses gets it.
	Pointer string
	// IsTemporary makes the broker try the event once more. An admission plugin cannot ask that.
	IsTemporary bool
}

func (f *Failure) Error() string {
	return f.Code + ": " + f.Detail
}

// Reject returns the failure of an event that can never succeed.
func Reject(code, detail string) error {
	return &Failure{Code: code, Detail: detail}
}

// Retry returns a failure that may be temporary. The broker immediately calls a new instance with
// only this event, and that second result is final.
func Retry(code, detail string) error {
	return &Failure{Code: code, Detail: detail, IsTemporary: true}
}

// Refuse returns an admission plugin's refusal of the value at pointer. An empty pointer refers to
// the whole event.
func Refuse(pointer, code, detail string) error {
	return &Failure{Code: code, Detail: detail, Pointer: pointer}
}
