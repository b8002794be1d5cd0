package millrace

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
	"unicode/utf8"
)

// payload is an event's data in the form that the JSON encoder gets.
type payload struct {
	field       string // "data" or "data_base64". Empty if there is no data.
	value       any
	contentType string // The default.
}

func (e Event) payload(marshal func(any) ([]byte, error)) (payload, *Error) {
	asJSON := func(value any) payload { return payload{"data", value, "application/json"} }
	switch data := e.Data.(type) {
	case nil:
		return payload{}, nil
	case json.RawMessage:
		return asJSON(data), nil
	case []byte:
		if isJSON(e.ContentType) && json.Valid(data) && utf8.Valid(data) {
			return asJSON(json.RawMessage(data)), nil
		}
		if data == nil {
			data = []byte{} // It would be encoded as null.
		}
		return payload{"data_base64", data, "application/octet-stream"}, nil
	case string:
		if !utf8.ValidString(data) {
			return payload{}, failure(ErrInvalidArgument, "the text is not UTF-8; pass a []byte")
		}
		if isJSON(e.ContentType) && isObjectOrArray(data) {
			return asJSON(json.RawMessage(data)), nil
		}
		return payload{"data", data, "text/plain; charset=utf-8"}, nil
	}
	if marshal == nil {
		return asJSON(e.Data), nil
	}
	text, err := marshal(e.Data)
	if err != nil {
		return payload{}, failure(ErrInvalidArgument, "cannot encode the value: %w", err)
	}
	if !json.Valid(text) {
		return payload{}, failure(ErrInvalidArgument, "Config.Marshal did not return JSON")
	}
	return asJSON(json.RawMessage(text)), nil
}

func isJSON(contentType string) bool {
	media, _, _ := strings.Cut(contentType, ";")
	media = strings.ToLower(strings.TrimSpace(media))
	return strings.HasSuffix(media, "/json") || strings.HasSuffix(media, "+json")
}

func isObjectOrArray(text string) bool {
	start := strings.TrimSpace(text)
	return start != "" && (start[0] == '{' || start[0] == '[') && json.Valid([]byte(text))
}

func encodeJSON(value any) ([]byte, *Error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		return nil, failure(ErrInvalidArgument, "cannot encode the value: %w", err)
	}
	// A json.RawMessage is not checked for this, and would fail the other events of its batch.
	if !utf8.Valid(text.Bytes()) {
		return nil, failure(ErrInvalidArgument, "the JSON is not UTF-8")
	}
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), nil
}

// checkIntact finds what encoding/json loses without an error: the invalid bytes of a string, and
// a struct whose fields are all hidden. Both leave a trace, so most values need no second pass.
func checkIntact(value any, encoded []byte) *Error {
	if !bytes.Contains(encoded, []byte("{}")) && !bytes.Contains(encoded, []byte(`\ufffd`)) {
		return nil
	}
	return findLoss(reflect.ValueOf(value), 100)
}

var (
	jsonMarshaler = reflect.TypeOf((*json.Marshaler)(nil)).Elem()
	textMarshaler = reflect.TypeOf((*encoding.TextMarshaler)(nil)).Elem()
)

func encodesItself(v reflect.Value) bool {
	if v.CanAddr() && v.Kind() != reflect.Pointer && v.Kind() != reflect.Interface {
		v = v.Addr()
	}
	return v.Type().Implements(jsonMarshaler) || v.Type().Implements(textMarshaler)
}

func findLoss(v reflect.Value, depth int) (err *Error) {
	if !v.IsValid() || depth == 0 || encodesItself(v) {
		return nil
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return failure(ErrInvalidArgument, "a string in the data is not UTF-8; use a []byte")
		}
	case reflect.Pointer, reflect.Interface:
		return findLoss(v.Elem(), depth-1)
	case reflect.Slice, reflect.Array:
		for at := 0; at < v.Len() && err == nil && v.Type().Elem().Kind() != reflect.Uint8; at++ {
			err = findLoss(v.Index(at), depth-1)
		}
	case reflect.Map:
		for entries := v.MapRange(); err == nil && entries.Next(); {
			if err = findLoss(entries.Key(), depth-1); err == nil {
				err = findLoss(entries.Value(), depth-1)
			}
		}
	case reflect.Struct:
		return findLossInFields(v, depth)
	}
	return err
}

func findLossInFields(v reflect.Value, depth int) *Error {
	hasExported := false
	var omitted []int // The path of an embedded struct that its tag leaves out.
	for _, field := range reflect.VisibleFields(v.Type()) {
		hasExported = hasExported || field.IsExported() && !field.Anonymous
		if len(field.Index) > len(omitted) && omitted != nil &&
			reflect.DeepEqual(field.Index[:len(omitted)], omitted) {
			continue
		}
		if field.Tag.Get("json") == "-" {
			omitted = field.Index
			continue
		}
		// The fields of an embedded struct are in this list too.
		value, nilPointer := v.FieldByIndexErr(field.Index)
		if nilPointer == nil && field.IsExported() && !field.Anonymous {
			if err := findLoss(value, depth-1); err != nil {
				return err
			}
		}
	}
	if hasExported || v.IsZero() {
		return nil
	}
	// Embedded fields with one name hide each other, unless their tags tell them apart.
	if v.CanInterface() {
		if text, _ := json.Marshal(v.Interface()); string(text) != "{}" {
			return nil
		}
	}
	const format = "a %s would be sent as {}: export its fields under distinct names, or give " +
		"it a MarshalJSON method (pass a pointer if that has a pointer receiver)"
	return failure(ErrInvalidArgument, format, v.Type())
}
