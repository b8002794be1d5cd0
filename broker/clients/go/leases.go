package millrace

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"
)

const (
	receiptsMax = 1000
	reasonBytes = 256
)

// leases makes the requests that take and settle the leases of a queue.
type leases struct {
	transport *transport
	path      string
	timeout   time.Duration // Of each attempt. Zero for the client's.
	health    *health       // That of the worker, if there is one.
}

type receiveBody struct {
	Max       int      `json:"max"`
	MaxPerKey int      `json:"max_per_key,omitempty"`
	Untried   bool     `json:"untried,omitempty"`
	Wait      int64    `json:"wait_seconds"`
	Lease     int64    `json:"visibility_seconds,omitempty"`
	Attempt   string   `json:"attempt,omitempty"`
	Ack       []string `json:"ack,omitempty"`
}

// verdict is the route that settles or extends leases, and the body of its request.
type verdict struct {
	verb     string
	Receipts []string `json:"receipts"`
	Delay    *int64   `json:"delay_seconds,omitempty"`
	Lease    *int64   `json:"visibility_seconds,omitempty"`
	Reason   string   `json:"reason,omitempty"`
	Late     bool     `json:"late,omitempty"`
}

type failedReceipt struct{ Receipt, Code string }

func isLost(code string) bool { return code == "receipt_expired" || code == "receipt_invalid" }

func seconds(d time.Duration) int64 {
	if d%time.Second > 0 {
		return int64(d/time.Second) + 1
	}
	return int64(d / time.Second)
}

func ref[T any](value T) *T { return &value }

// cut shortens a reason at a character boundary, since the broker refuses a longer one.
func cut(reason string) string {
	reason = strings.ToValidUTF8(reason, "?")
	return strings.ToValidUTF8(reason[:least(len(reason), reasonBytes)], "")
}

// post makes one attempt. The caller sets those fields of r that concern the connection.
func (l leases) post(ctx context.Context, verb string, body any, r request) *response {
	r.method, r.path, r.timeout = http.MethodPost, l.path+"/"+verb, l.timeout
	var err *Error
	if r.body, err = encodeJSON(body); err != nil {
		return &response{err: err}
	}
	if l.health != nil && r.wait > 0 {
		r.onSent = l.health.pollSent
	}
	answer := l.transport.attempt(ctx, r)
	if l.health != nil {
		l.health.finished(answer.err)
	}
	return answer
}

// delivery is the result of a receive.
type delivery struct {
	messages   []*Message
	failedAcks []failedReceipt
	queueKind  string
}

// receive makes one attempt.
func (l leases) receive(ctx context.Context, body receiveBody, r request) (delivery, *Error) {
	var decoded struct {
		Messages []received
		Failed   []failedReceipt
	}
	r.wait = time.Duration(greatest(body.Wait, 0)) * time.Second
	r.decode = decodeInto(&decoded, &decoded.Messages)
	answer := l.post(ctx, "receive", body, r)
	if answer.err != nil {
		return delivery{}, answer.err
	}

	messages := make([]*Message, len(decoded.Messages))
	for at, raw := range decoded.Messages {
		messages[at] = raw.message()
		messages[at].unmarshal = l.transport.config.Unmarshal
	}
	return delivery{messages, decoded.Failed, answer.queueKind}, nil
}

// ready makes one attempt to count the ready messages. It counts none without the permission.
func (l leases) ready(ctx context.Context) (int64, *Error) {
	var queue struct{ Counters *struct{ Ready int64 } }
	r := request{method: http.MethodGet, path: l.path, timeout: l.timeout, urgent: true}
	r.decode = func(body []byte) bool {
		return json.Unmarshal(body, &queue) == nil && queue.Counters != nil
	}
	answer := l.transport.attempt(ctx, r)
	if answer.status == http.StatusForbidden {
		return 0, nil
	}

	l.health.finished(answer.err)
	if answer.err != nil {
		return 0, answer.err
	}
	return queue.Counters.Ready, nil
}

// apply makes one attempt.
func (l leases) apply(ctx context.Context, v verdict, r request) ([]failedReceipt, *Error) {
	var decoded struct{ Failed []failedReceipt }
	r.decode = decodeInto(&decoded, &decoded.Failed)
	answer := l.post(ctx, v.verb, v, r)
	return decoded.Failed, answer.err
}

// settle repeats the request until each receipt has a result, and returns the lost leases.
func (l leases) settle(
	ctx context.Context, v verdict, receipts []string, tries *retries,
) (lost []failedReceipt, _ *Error) {
	var how request
	for len(receipts) > 0 {
		body, feature := l.adapt(v, tries.inDoubt)
		body.Receipts = receipts[:least(len(receipts), receiptsMax)]
		failed, err := l.apply(ctx, body, how)
		if err == nil {
			var again []string
			for _, it := range failed {
				if isLost(it.Code) {
					lost = append(lost, it)
					continue
				}
				again = append(again, it.Receipt)
				if err == nil || it.Code == "outcome_unknown" {
					err = failure(ErrUnavailable, "some messages are unavailable")
					err.Code, err.inDoubt = it.Code, it.Code == "outcome_unknown"
				}
			}
			if err != nil {
				l.transport.log.warn(l.path+err.Code, "retrying to settle messages",
					"path", l.path, "error", err)
			}
			receipts = append(again, receipts[len(body.Receipts):]...)
		}
		if err == nil || (feature != "" && l.transport.dropIfUnsupported(feature, err)) {
			continue
		}
		if final := tries.after(ctx, err); final != nil {
			return lost, final
		}
		how.noteFailure(err)
	}
	return lost, nil
}

// adapt returns the request to make now, and the optional feature that it needs.
func (l leases) adapt(v verdict, inDoubt bool) (_ verdict, feature string) {
	v.Reason = cut(v.Reason)
	switch {
	case v.verb == "ack":
		v.Late = inDoubt
	case v.verb == "release" && l.transport.supports("release"):
		feature = "release"
	case v.verb == "release":
		v = verdict{verb: "nack", Delay: new(int64)}
	case v.verb == "nack" && v.Reason != "" && l.transport.supports("reason"):
		feature = "reason"
	case v.verb == "nack":
		v.Reason = ""
	}
	return v, feature
}
