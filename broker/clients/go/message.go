package millrace

import (
	"encoding/base64"
	"encoding/json"
	"strings"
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
	} else if m.Data != nil && !isJSON(m.ContentType) {
		m.Data = []byte(m.Attribute("data"))
	}
	return m
}

func isJSON(contentType string) bool {
	media, _, _ := strings.Cut(contentType, ";")
	media = strings.ToLower(strings.TrimSpace(media))
	return media == "" || strings.HasSuffix(media, "/json") || strings.HasSuffix(media, "+json")
}
