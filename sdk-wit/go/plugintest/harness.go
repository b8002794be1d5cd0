// Package plugintest runs a plugin natively in `go test`, as the broker would.
//
// The plugin is configured from JSON, and gets only the parts of each event that it requested. Its
// state, timers and lookups are in memory. A harness does not check the configuration against the
// plugin's schema, and leaves time.Now and random numbers as they are.
package plugintest

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"millrace.invalid/sdk/internal/host"
	"millrace.invalid/sdk/internal/instance"
	"millrace.invalid/sdk/plugin"
)

// Start is the time at which the clock of a harness starts.
var Start = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

var (
	// The SDK's functions find their harness in a global, so parallel tests take turns.
	turn          sync.Mutex
	attributeName = regexp.MustCompile(`^[a-z0-9]{1,64}$`)
	levelNames    = []string{"trace", "debug", "info", "warn", "error"}
)

// Setup describes the stage that a plugin runs in.
type Setup struct {
	// Config is the configuration as JSON text. The default is an empty object.
	Config string
	// Destinations are those that the subscription declares. If there are none, any name passes.
	Destinations []string
	// Tables has the rows of each table by their keys, as JSON text.
	Tables map[string]map[string]string
	// Secrets has the dummy secrets of each secret lookup by their keys.
	Secrets map[string]map[string]string
}

// Code returns the code of a failed event, or "" if err is not such a failure.
func Code(err error) string {
	var failure *plugin.Failure
	if !errors.As(err, &failure) {
		return ""
	}
	return failure.Code
}

// harness is what the harnesses of all kinds share.
type harness struct {
	setup    Setup
	instance *instance.Instance
	now      time.Time
	log      []string
}

func newHarness(factory instance.Factory, setup Setup) (*harness, error) {
	if err := checkTables(setup.Tables); err != nil {
		return nil, err
	}

	h := &harness{setup: setup, now: Start}
	config := []byte(cmp.Or(setup.Config, "{}"))
	var problems []*plugin.Problem
	err := h.call(&broker{}, func() error {
		h.instance, problems = instance.New(factory, config, slices.Clone(setup.Destinations))
		return nil
	})
	if err != nil {
		return nil, &plugin.Problem{Message: err.Error()}
	}

	for _, problem := range problems {
		err = errors.Join(err, problem)
	}
	return h, err
}

// Log returns the lines that the plugin wrote with the SDK's package log, such as "warn: no total".
func (h *harness) Log() []string {
	return slices.Clone(h.log)
}

// call runs the plugin's code with b as its broker. An error is a *plugin.Failure.
func (h *harness) call(b *broker, code func() error) error {
	turn.Lock()
	defer turn.Unlock()

	b.harness = h
	host.Harness = b
	defer func() { host.Harness = nil }()

	failure := instance.Call(code)
	if failure = cmp.Or(b.fatal, failure); failure != nil {
		return failure
	}
	return nil
}

// decide passes an event to a method of the plugin, and checks the result as the broker does.
func decide[T any](
	h *harness, b *broker, event Event,
	method func(*plugin.Event) (T, error), check func(T) *plugin.Failure,
) (T, error) {
	var decision, none T
	err := h.call(b, func() (err error) {
		decision, err = method(event.requestedBy(h.instance, h.now))
		return err
	})
	if err != nil {
		return none, err
	}

	if failure := check(decision); failure != nil {
		return none, failure
	}
	return decision, nil
}

func (h *harness) checkDestinations(names []string) *plugin.Failure {
	for _, name := range names {
		if plugin.CheckDeclared("", name, h.setup.Destinations) != nil {
			detail := fmt.Sprintf("no destination %q is declared", name)
			return &plugin.Failure{Code: "unknown_destination", Detail: detail}
		}
	}
	return nil
}

func (h *harness) checkOutputs(outputs []plugin.Output) *plugin.Failure {
	failure := instance.CheckOutputs(outputs)
	for _, output := range outputs {
		failure = cmp.Or(
			failure, h.checkDestinations(output.To), checkEdits(output.Set, output.Remove),
		)
	}
	return failure
}

func checkEdits(set map[string]string, remove []string) *plugin.Failure {
	if slices.Contains(remove, "source") || slices.Contains(remove, "type") {
		return instance.BrokenContract("the attributes source and type cannot be removed")
	}

	names := slices.Clone(remove)
	for name := range set {
		names = append(names, name)
	}
	for _, name := range names {
		if name == "id" || name == "specversion" || !attributeName.MatchString(name) {
			return instance.BrokenContract(fmt.Sprintf("the attribute %q cannot be edited", name))
		}
	}
	return nil
}

// broker stands in for the broker during one call of the plugin.
type broker struct {
	harness *harness
	// The call's copies of the state and the timers. Each is nil if the call may not use it.
	values *changes[storedValue]
	timers *changes[timer]
	// The attributes that the call's timers inherit.
	extensions map[string]string

	// Held by each function, since natively the plugin's goroutines run in parallel.
	lock sync.Mutex
	// Why the broker would have ended the call. The plugin gets no error that it could ignore.
	fatal *plugin.Failure
}

func (b *broker) end(code, format string, values ...any) {
	b.fatal = cmp.Or(b.fatal, &plugin.Failure{Code: code, Detail: fmt.Sprintf(format, values...)})
}

func (b *broker) Log(level uint32, message string) {
	b.lock.Lock()
	defer b.lock.Unlock()
	b.harness.log = append(b.harness.log, levelNames[level]+": "+message)
}
