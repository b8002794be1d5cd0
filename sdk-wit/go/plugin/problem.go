package plugin

import (
	"fmt"
	"slices"
	"strings"
)

// Problem is an error in a configuration. To report several, combine them with errors.Join. Any
// other error counts as a problem with the whole configuration.
type Problem struct {
	Pointer string // A JSON Pointer to the invalid value. If empty, the whole configuration.
	Message string
}

func (p *Problem) Error() string {
	if p.Pointer == "" {
		return p.Message
	}
	return p.Pointer + ": " + p.Message
}

// CheckDeclared returns a [Problem] at pointer unless the destination name is among the declared
// ones. Any name passes if none is declared, which means that they are not known yet.
func CheckDeclared(pointer, name string, declared []string) error {
	if len(declared) == 0 || slices.Contains(declared, name) {
		return nil
	}

	const format = "the subscription declares no destination %q; it has: %s"
	return &Problem{pointer, fmt.Sprintf(format, name, strings.Join(declared, ", "))}
}
