package millrace

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
)

// Message is a leased message.
type Message struct {
	// Data is JSON text, other text or bytes, as ContentType says. It is nil if there is none.
	Data                                        []byte
	ID, Type, Source, Subject, Key, ContentType string
	Trace                                       Trace
	// Event is the whole CloudEvent in its JSON form.
	Event        map[string]json.RawMessage
	Receipt      string
	Sequence     uint64
	ReceiveCount int         // The number of this attempt, from 1.
	DeadLetter   *DeadLetter // Nil unless the message is a dead letter.

	unmarshal func([]byte, any) error
}

// NewMessage returns the event as a handler would get it on its first attempt, for unit tests.
func NewMessage(event Event) (*Message, error) {
	encoded, err := event.encode(nil)
	if err != nil {
		return nil, err
	}
	r := received{Sequence: 1, ReceiveCount: 1}
	if err := json.Unmarshal(encoded.body, &r.Event); err != nil {
		return nil, failure(ErrInvalidArgument, "cannot decode the event: %w", err)
	}
	return r.message(), nil
}

// Decode reads Data as JSON into target, with Config.Unmarshal if that is set. Otherwise a number
// that does not fit its integer is an error, and one in an interface is an exact [json.Number].
func (m *Message) Decode(target any) error {
	unmarshal := m.unmarshal
	if unmarshal == nil {
		unmarshal = unmarshalExactly
	}
	if cause := unmarshal(m.Data, target); cause != nil {
		err := failure(nil, "cannot decode the data into a %T: %w", target, cause)
		err.Code = "bad_data"
		return err
	}
	return nil
}

func unmarshalExactly(data []byte, target any) error {
	// A decoder would ignore what follows the first value, whereas this names the syntax error.
	if !json.Valid(data) {
		return json.Unmarshal(data, target)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	return decoder.Decode(target)
}

// DeadLetter says where a dead letter comes from, and why.
type DeadLetter struct{ Queue, Reason, Detail string }

// Attribute returns an attribute or extension as text, or "" if the event does not have it.
func (m *Message) Attribute(name string) string {
	var text string
	if json.Unmarshal(m.Event[name], &text) != nil {
		return string(m.Event[name])
	}
	return text
}

// received is a message as the broker sends it.
type received struct {
	Event        map[string]json.RawMessage
	Receipt      string
	Sequence     uint64
	ReceiveCount int         `json:"receive_count"`
	DeadLetter   *DeadLetter `json:"dead_letter"`
}

func (r received) message() *Message {
	m := &Message{
		Event: r.Event, Data: r.Event["data"], Receipt: r.Receipt, Sequence: r.Sequence,
		ReceiveCount: r.ReceiveCount, DeadLetter: r.DeadLetter,
	}
	m.ID, m.Type, m.Source = m.Attribute("id"), m.Attribute("type"), m.Attribute("source")
	m.Subject, m.Key = m.Attribute("subject"), m.Attribute("partitionkey")
	m.ContentType = m.Attribute("datacontenttype")
	m.Trace = Trace{m.Attribute("traceparent"), m.Attribute("tracestate")}
	if r.Event["data_base64"] != nil {
		// The broker has checked the encoding.
		m.Data, _ = base64.StdEncoding.DecodeString(m.Attribute("data_base64"))
	} else if m.Data != nil && m.ContentType != "" && !isJSON(m.ContentType) {
		m.Data = []byte(m.Attribute("data"))
	}
	return m
}
