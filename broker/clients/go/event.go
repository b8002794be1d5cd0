package millrace

import (
	"context"
	"fmt"
	"reflect"
	"time"
	"unicode/utf8"
)

// Event is a CloudEvent to publish or send. All fields are optional.
type Event struct {
	// Data is text if it is a string, and binary if it is a []byte. Anything else is encoded as
	// JSON, and it is an error if that would lose a string's bytes or a whole struct.
	//
	// With a JSON ContentType, a []byte of valid JSON and a string with a JSON object or array are
	// sent as that JSON. A json.RawMessage always is.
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
func (e Event) encode(marshal func(any) ([]byte, error)) (*entry, *Error) {
	const layout = "2006-01-02T15:04:05.000Z"
	now := time.Now().UTC()
	fields := map[string]any{"specversion": "1.0", "time": now.Format(layout)}
	for name, value := range e.Extensions {
		switch name {
		case "specversion", "id", "type", "source", "subject", "datacontenttype", "data",
			"data_base64":
			return nil, failure(ErrInvalidArgument, "%s cannot be an extension", name)
		}
		fields[name] = value
	}
	data, err := e.payload(marshal)
	if err != nil {
		return nil, err
	}
	setDefault(&e.ContentType, data.contentType)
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
			return nil, failure(ErrInvalidArgument, "the attribute %q is not UTF-8", name)
		}
	}
	if e.Delay != 0 {
		fields["deliverat"] = now.Add(e.Delay).Format(layout)
	}
	encoded := &entry{isBytes: data.field == "data_base64"}
	if value := fields["partitionkey"]; value != nil {
		encoded.key = fmt.Sprint(value)
	}
	if data.field != "" {
		fields[data.field] = data.value
	}
	if encoded.body, err = encodeJSON(fields); err != nil {
		return nil, err
	}
	return encoded, checkIntact(data.value, encoded.body)
}

func newUUID() string {
	b := randomBytes(16)
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
