package plugintest_test

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"testing"
	"time"

	"millrace.invalid/sdk/log"
	"millrace.invalid/sdk/plugin"
	"millrace.invalid/sdk/plugintest"
	"millrace.invalid/sdk/state"
)

// scripted is a plugin of several kinds, which does what a test gives it.
type scripted struct {
	wishes  plugin.Wishes
	run     func(*plugin.Event) ([]plugin.Output, error)
	migrate func(state.OldEntry) error
}

func (s scripted) configure(struct{}, []string) (scripted, error)     { return s, nil }
func (s scripted) Wishes() plugin.Wishes                              { return s.wishes }
func (s scripted) Transform(e *plugin.Event) ([]plugin.Output, error) { return s.run(e) }
func (s scripted) Handle(e *plugin.Event) ([]plugin.Output, error)    { return s.run(e) }
func (s scripted) Migrate(old state.OldEntry) error                   { return s.migrate(old) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expect[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v; want %+v", got, want)
	}
}

// runOnce calls code as a transform, and returns the event's error.
func runOnce(setup plugintest.Setup, code func(*plugin.Event) error) error {
	script := scripted{run: func(e *plugin.Event) ([]plugin.Output, error) { return nil, code(e) }}
	_, err := must(plugintest.NewTransform(script.configure, setup)).Transform(plugintest.Event{})
	return err
}

func TestAPluginGetsOnlyWhatItRequests(t *testing.T) {
	var got *plugin.Event
	script := scripted{
		wishes: plugin.Wishes{Attributes: []string{"subject", "type", "subject"}},
		run: func(event *plugin.Event) ([]plugin.Output, error) {
			got = event
			log.Warnf("no %s", "subject")
			return nil, nil
		},
	}

	transform := must(plugintest.NewTransform(script.configure, plugintest.Setup{}))
	must(transform.Transform(plugintest.Event{Type: "order", Data: "{}"}))

	want := []plugin.Attribute{{Name: "subject"}, {Name: "type", Value: "order", IsPresent: true}}
	expect(t, *got, plugin.Event{Attributes: want, AcceptedAt: plugintest.Start})
	expect(t, transform.Log(), []string{"warn: no subject"})
}

func TestAPanicNamesItsMessageAndLine(t *testing.T) {
	err := runOnce(plugintest.Setup{}, func(event *plugin.Event) error {
		return errors.New(event.Attribute("type"))
	})

	want := `^uncaught_error: panic: .* request the attribute type\n  at .*harness_test.go:\d+\)`
	if !regexp.MustCompile(want).MatchString(err.Error()) {
		t.Errorf("got %v", err)
	}
}

func TestErrorsKeepTheirCodes(t *testing.T) {
	for _, c := range []struct {
		returned error
		code     string
	}{
		{nil, ""},
		{fmt.Errorf("wrapped: %w", plugin.Retry("busy", "")), "busy"},
		{errors.New("plain"), "uncaught_error"},
		{(*plugin.Failure)(nil), "uncaught_error"},
	} {
		err := runOnce(plugintest.Setup{}, func(*plugin.Event) error { return c.returned })
		expect(t, plugintest.Code(err), c.code)
	}
}

func TestInvalidOutputsFailTheirEvent(t *testing.T) {
	for _, c := range []struct {
		output plugin.Output
		code   string
	}{
		{plugin.Output{To: []string{"eu"}, Remove: []string{"subject"}}, ""},
		{plugin.Output{To: []string{"asia"}}, "unknown_destination"},
		{plugin.Output{Remove: []string{"type"}}, "plugin_contract"},
		{plugin.Output{Set: map[string]string{"a": "\xff"}}, "plugin_contract"},
		{plugin.Output{Delay: plugin.Delay(-time.Second)}, "plugin_contract"},
	} {
		script := scripted{run: func(*plugin.Event) ([]plugin.Output, error) {
			return []plugin.Output{{}, c.output}, nil
		}}
		setup := plugintest.Setup{Destinations: []string{"eu"}}
		transform := must(plugintest.NewTransform(script.configure, setup))

		_, err := transform.Transform(plugintest.Event{})
		expect(t, plugintest.Code(err), c.code)
	}
}

func TestProblemsPointIntoTheConfiguration(t *testing.T) {
	configure := func(config struct{ Every int }, declared []string) (scripted, error) {
		return scripted{}, errors.Join(
			plugin.CheckDeclared("/to", "asia", declared), fmt.Errorf("%d", 6/config.Every),
		)
	}

	for config, want := range map[string]string{
		`{"Every": "2"}`: `^/Every: json: cannot unmarshal string`,
		`{"Every": 2}`:   `^/to: the subscription declares no destination "asia"; it has: eu\n3$`,
		`{"Every": 0}`:   `^panic: runtime error: integer divide by zero\n  at .*harness_test.go`,
	} {
		setup := plugintest.Setup{Config: config, Destinations: []string{"eu"}}
		_, err := plugintest.NewTransform(configure, setup)
		if !regexp.MustCompile(want).MatchString(fmt.Sprint(err)) {
			t.Errorf("%s: got %v", config, err)
		}
	}
}
