package millrace

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"
	"unicode/utf8"
)

// Event is a CloudEvent to publish or send. All fields are optional.
type Event struct {
	// Data is text if it is a string, and binary if it is a []byte. Anything else is encoded as
	// JSON, so use json.RawMessage for JSON text.
	Data        any
	ID          string // By default a random UUID.
	Type        string // By default "millrace.message".
	Source      string // By default "/millrace/client".
	Subject     string
	Key         string        // The partitionkey. Events with one key keep the order of the calls.
	ContentType string        // By default it follows from Data.
	Delay       time.Duration // Until delivery, by this machine's clock. See also NoDelay.
	Trace       Trace         // By default that of the call's context.
	// Extensions are further attributes, such as priority or deduplicationid. Their values are
	// strings, integers or booleans.
	Extensions map[string]any
}

// NoDelay as an event's Delay overrides the queue's delay_seconds, which zero leaves in force.
const NoDelay time.Duration = -1

// Accepted says that the broker has stored an event.
type Accepted struct {
	ID         string
	Sequence   uint64 // The event's number in its topic or queue.
	Deliveries int    // The number of messages that a topic made of it. Zero for a queue.
	Duplicate  bool   // Deduplication recognized it, and the numbers are those of the original.
}

// Trace is a W3C trace context: the attributes traceparent and tracestate.
type Trace struct{ Parent, State string }

type traceKey struct{}

// WithTrace returns a context whose events get this trace.
func WithTrace(ctx context.Context, trace Trace) context.Context {
	return context.WithValue(ctx, traceKey{}, trace)
}

// TraceFrom returns the trace that [WithTrace] has set, or in a handler that of its message.
func TraceFrom(ctx context.Context) Trace {
	trace, _ := ctx.Value(traceKey{}).(Trace)
	return trace
}

// encode returns the event's JSON form and its key. The broker checks the values.
func (e Event) encode() (body []byte, key string, err *Error) {
	const layout = "2006-01-02T15:04:05.000Z"
	now := time.Now().UTC()
	fields := map[string]any{"specversion": "1.0", "time": now.Format(layout)}
	for name, value := range e.Extensions {
		switch name {
		case "specversion", "id", "type", "source", "subject", "datacontenttype", "data",
			"data_base64":
			return nil, "", failure(ErrInvalidArgument, "%s cannot be an extension", name)
		}
		fields[name] = value
	}
	switch data := e.Data.(type) {
	case nil:
	case []byte:
		if data == nil {
			data = []byte{} // It would be encoded as null.
		}
		fields["datacontenttype"], fields["data_base64"] = "application/octet-stream", data
	case string:
		if !utf8.ValidString(data) {
			return nil, "", failure(ErrInvalidArgument, "the text is not UTF-8; pass a []byte")
		}
		fields["datacontenttype"], fields["data"] = "text/plain; charset=utf-8", data
	default:
		fields["datacontenttype"], fields["data"] = "application/json", data
	}
	if e.ID == "" {
		e.ID = newUUID()
	}
	setDefault(&e.Type, "millrace.message")
	setDefault(&e.Source, "/millrace/client")
	for name, value := range map[string]string{
		"id": e.ID, "type": e.Type, "source": e.Source, "subject": e.Subject,
		"partitionkey": e.Key, "datacontenttype": e.ContentType,
		"traceparent": e.Trace.Parent, "tracestate": e.Trace.State,
	} {
		if value != "" {
			fields[name] = value
		}
	}
	// The encoder would replace invalid bytes, and so make different ids or keys equal.
	for name, value := range fields {
		text := reflect.Indirect(reflect.ValueOf(value))
		isInvalid := text.Kind() == reflect.String && !utf8.ValidString(text.String())
		if isInvalid || !utf8.ValidString(name) {
			return nil, "", failure(ErrInvalidArgument, "the attribute %q is not UTF-8", name)
		}
	}
	if e.Delay != 0 {
		fields["deliverat"] = now.Add(e.Delay).Format(layout)
	}
	if value := fields["partitionkey"]; value != nil {
		key = fmt.Sprint(value)
	}
	body, err = encodeJSON(fields)
	return body, key, err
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

func newUUID() string {
	b := randomBytes(16)
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
