// Package instance configures and calls a plugin, in the same way in the sandbox and in tests.
package instance

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"millrace.invalid/sdk/plugin"
)

// Factory makes a plugin from the JSON text of its configuration.
type Factory func(config []byte, destinations []string) (plugin.Plugin, error)

// Registration is what a program passed to the Register function of its kind.
type Registration struct {
	Description plugin.Description
	Factory     Factory
}

// Registered is the program's plugin, or nil if it has registered none.
var Registered *Registration

// Register makes this the program's plugin.
func Register[C any, P plugin.Plugin](
	description plugin.Description, configure func(C, []string) (P, error),
) {
	if Registered != nil {
		panic("a program can register only one plugin")
	}
	Registered = &Registration{description, NewFactory(configure)}
}

// NewFactory returns a factory that decodes the configuration for configure.
func NewFactory[C any, P plugin.Plugin](configure func(C, []string) (P, error)) Factory {
	return func(text []byte, destinations []string) (plugin.Plugin, error) {
		var config C
		if err := json.Unmarshal(text, &config); err != nil {
			return nil, decodingProblem(err)
		}
		return configure(config, destinations)
	}
}

func decodingProblem(err error) error {
	var mismatch *json.UnmarshalTypeError
	if !errors.As(err, &mismatch) || mismatch.Field == "" {
		return err
	}

	// Go's path omits indexes and the keys of maps, so only its first name is a reliable pointer.
	field, _, _ := strings.Cut(mismatch.Field, ".")
	return &plugin.Problem{Pointer: "/" + field, Message: err.Error()}
}

// Instance is a configured plugin.
type Instance struct {
	Plugin     plugin.Plugin
	Attributes []string // The requested attributes, each once.
	ReadsBody  bool
}

// New configures a plugin. If that fails, it returns at least one problem.
func New(factory Factory, config []byte, destinations []string) (*Instance, []*plugin.Problem) {
	var configured plugin.Plugin
	var wishes plugin.Wishes
	err := guard(func() (err error) {
		configured, err = factory(config, destinations)
		if err == nil {
			wishes = configured.Wishes()
		}
		return err
	})
	if err != nil {
		return nil, problemsOf(err)
	}

	attributes := WithNames(nil, wishes.Attributes...)
	if wishes.Timers {
		attributes = WithNames(attributes, "type", "subject")
	}
	return &Instance{configured, attributes, wishes.Body}, nil
}

// WithNames returns names, followed by those of more that it lacks.
func WithNames(names []string, more ...string) []string {
	names = slices.Clone(names)
	for _, name := range more {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

func problemsOf(err error) []*plugin.Problem {
	var problems []*plugin.Problem
	if joined, isJoined := err.(interface{ Unwrap() []error }); isJoined {
		for _, part := range joined.Unwrap() {
			problems = append(problems, problemsOf(part)...)
		}
	}
	if len(problems) > 0 {
		return problems
	}

	var problem *plugin.Problem
	if !errors.As(err, &problem) {
		problem = &plugin.Problem{Message: err.Error()}
	}
	return []*plugin.Problem{problem}
}
