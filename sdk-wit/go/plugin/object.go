package plugin

import (
	"bytes"
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"unicode/utf8"
)

// Object is a JSON object whose fields keep their order and their text, so no number loses a
// digit. The zero value is an empty object.
type Object struct {
	names  []string
	values map[string]json.RawMessage
}

// ParseObject parses a JSON object. A repeated name keeps its first position and its last value.
// The object refers to text, which must not change afterwards.
func ParseObject(text []byte) (*Object, error) {
	if !json.Valid(text) {
		return nil, json.Unmarshal(text, new(json.RawMessage))
	}
	rest := bytes.TrimSpace(text)
	if rest[0] != '{' {
		return nil, errors.New("the JSON value is not an object")
	}

	// The text is valid, so what precedes each name and value is a single delimiter.
	object := &Object{}
	for rest[0] != '}' {
		var name, value []byte
		name, rest = cutValue(rest[1:])
		if len(name) == 0 {
			break
		}
		value, rest = cutValue(rest[1:])
		object.put(unquote(name), value)
	}
	return object, nil
}

// Len returns the number of fields.
func (o *Object) Len() int {
	return len(o.names)
}

// All iterates over the fields in order. The loop may change the object.
func (o *Object) All() iter.Seq2[string, json.RawMessage] {
	return func(yield func(string, json.RawMessage) bool) {
		for _, name := range slices.Clone(o.names) {
			if value := o.values[name]; value != nil && !yield(name, value) {
				return
			}
		}
	}
}

// Raw returns the JSON text of a field, or nil if there is no such field.
func (o *Object) Raw(name string) json.RawMessage {
	return o.values[name]
}

// Text returns the value of a field, and whether the field exists and is a string.
func (o *Object) Text(name string) (text string, isText bool) {
	value := o.values[name]
	if value == nil || value[0] != '"' {
		return "", false
	}
	return unquote(value), true
}

// Set replaces a field, or adds it at the end. It fails if value cannot be encoded as JSON.
func (o *Object) Set(name string, value any) error {
	text, err := encode(value)
	if err != nil {
		return err
	}
	o.put(name, text)
	return nil
}

// Delete removes a field if it exists.
func (o *Object) Delete(name string) {
	if position := slices.Index(o.names, name); position >= 0 {
		o.names = slices.Delete(o.names, position, position+1)
		delete(o.values, name)
	}
}

// Bytes returns the object as JSON text.
func (o *Object) Bytes() []byte {
	text := []byte{'{'}
	for position, name := range o.names {
		if position > 0 {
			text = append(text, ',')
		}
		quotedName, _ := encode(name) // Every string can be encoded.
		text = append(text, quotedName...)
		text = append(text, ':')
		text = append(text, o.values[name]...)
	}
	return append(text, '}')
}

// MarshalJSON implements [json.Marshaler].
func (o Object) MarshalJSON() ([]byte, error) {
	return o.Bytes(), nil
}

// UnmarshalJSON implements [json.Unmarshaler]. As usual, null changes nothing.
func (o *Object) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		return nil
	}
	parsed, err := ParseObject(bytes.Clone(text))
	if err != nil {
		return err
	}
	*o = *parsed
	return nil
}

func (o *Object) put(name string, value json.RawMessage) {
	if o.values == nil {
		o.values = map[string]json.RawMessage{}
	}
	if o.values[name] == nil {
		o.names = append(o.names, name)
	}
	o.values[name] = slices.Clip(value)
}

// cutValue splits the inside of a valid object before the delimiter that ends its first value.
func cutValue(text []byte) (value, rest []byte) {
	depth := 0
	isInString := false
	for position := 0; ; position++ {
		switch next := text[position]; {
		case next == '\\':
			position++
		case next == '"':
			isInString = !isInString
		case isInString:
		case depth == 0 && (next == ':' || next == ',' || next == '}'):
			return bytes.TrimSpace(text[:position]), text[position:]
		case next == '{' || next == '[':
			depth++
		case next == '}' || next == ']':
			depth--
		}
	}
}

// unquote decodes a valid JSON string.
func unquote(quoted []byte) string {
	if bytes.IndexByte(quoted, '\\') < 0 && utf8.Valid(quoted) {
		return string(quoted[1 : len(quoted)-1])
	}

	var text string
	_ = json.Unmarshal(quoted, &text)
	return text
}

// encode is json.Marshal without the escapes for HTML.
func encode(value any) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSpace(text.Bytes()), err
}
