package main

import (
	"encoding/json"
	"os"
	"testing"

	"millrace.invalid/sdk/plugintest"
	"millrace.invalid/sdk/state"
)

type caseFile struct {
	OldState map[string]string `json:"old_state"`
	Cases    []struct {
		Name  string
		Event struct {
			Type, Subject string
			Data          json.RawMessage
		}
		Expect struct {
			Reject  string
			Outputs []struct{ Data json.RawMessage }
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTheHarnessGivesTheResultsOfTheSandbox(t *testing.T) {
	var file caseFile
	text, err := os.ReadFile("cases.json")
	check(t, err)
	check(t, json.Unmarshal(text, &file))

	store, err := plugintest.NewStateful(configure, plugintest.Setup{})
	check(t, err)
	var old []state.OldEntry
	for key, value := range file.OldState {
		old = append(old, state.OldEntry{Key: key, Value: []byte(value)})
	}
	check(t, store.Migrate(old...))

	for _, c := range file.Cases {
		outputs, err := store.Handle(plugintest.Event{
			Type:       c.Event.Type,
			Attributes: map[string]string{"subject": c.Event.Subject},
			Data:       string(c.Event.Data),
		})
		if plugintest.Code(err) != c.Expect.Reject || len(outputs) != len(c.Expect.Outputs) {
			t.Fatalf("%s: got %v, %v", c.Name, outputs, err)
		}

		for position, output := range outputs {
			want, err := json.Marshal(c.Expect.Outputs[position].Data)
			check(t, err)
			if string(output.Data) != string(want) {
				t.Errorf("%s: got %s; want %s", c.Name, output.Data, want)
			}
		}
	}
}
