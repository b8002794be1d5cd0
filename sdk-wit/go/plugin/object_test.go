package plugin

import (
	"bytes"
	"encoding/json"
	"maps"
	"testing"
)

func TestAnObjectKeepsTheOrderAndTextOfItsFields(t *testing.T) {
	object, err := ParseObject([]byte(`{"z": 1.50, "gone": 1, "a": [1E3, "<"], "gone": 2, "b": 0}`))
	if err != nil {
		t.Fatal(err)
	}

	object.Delete("gone")
	object.Delete("missing")
	if object.Set("b", "<&>") != nil || object.Set(`n"ew`, nil) != nil {
		t.Fatal("a value was refused")
	}
	if object.Set("z", json.RawMessage("{")) == nil {
		t.Error("invalid JSON was accepted")
	}

	want := `{"z":1.50,"a":[1E3, "<"],"b":"<&>","n\"ew":null}`
	if got := string(object.Bytes()); got != want {
		t.Errorf("got %s; want %s", got, want)
	}
}

func TestALoopMayDeleteFields(t *testing.T) {
	object, _ := ParseObject([]byte(`{"a": 1, "b": 2, "c": 3, "d": 4}`))

	visited := ""
	for name := range object.All() {
		visited += name
		object.Delete(name)
		object.Delete("c")
	}

	if visited != "abd" || object.Len() != 0 {
		t.Errorf("visited %s, and left %s", visited, object.Bytes())
	}
}

func TestAnObjectCanBeAFieldOfAStruct(t *testing.T) {
	var nested struct{ A, B Object }
	if err := json.Unmarshal([]byte(`{"A": {"z": 1.0, "a": 2}, "B": null}`), &nested); err != nil {
		t.Fatal(err)
	}

	text, err := json.Marshal(nested)
	if err != nil || string(text) != `{"A":{"z":1.0,"a":2},"B":{}}` {
		t.Errorf("got %s, %v", text, err)
	}
}

func FuzzAnObjectHasTheFieldsThatGoDecodes(f *testing.F) {
	for _, text := range []string{
		``, `{`, `{}`, ` { } `, `null`, `[{}]`, `"{}"`, `{"a":1,}`, `{}{}`, `{"":""}`,
		"{\n\t\"a\" : { \"b\" : [ {}, \"}\" ] } ,\r\"c\":null}",
		`{"\\":"\\","\"":"\":,","\u0061":1,"a":"\ud83c\udfd4"}`, "{\"\xff\":\"\xfe\"}",
	} {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		var want map[string]json.RawMessage
		isObject := json.Unmarshal(text, &want) == nil && want != nil

		object, err := ParseObject(text)
		if isObject != (err == nil) {
			t.Fatalf("%q: got the error %v", text, err)
		}
		if !isObject {
			return
		}

		isSame := func(left, right json.RawMessage) bool { return bytes.Equal(left, right) }
		got := maps.Collect(object.All())
		if !maps.EqualFunc(got, want, isSame) || object.Len() != len(want) {
			t.Errorf("%q: got %s", text, object.Bytes())
		}
	})
}
