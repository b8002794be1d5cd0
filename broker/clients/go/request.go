package millrace

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// Request is a call of any route of the broker's API, except a stream.
type Request struct {
	Method string // By default GET.
	Path   string // Such as "/v1/queues". It may have a query.
	Query  url.Values
	Header http.Header
	Body   any // A []byte is sent as it is, and anything else as JSON.
	// Idempotent allows repeating a POST or PATCH whose outcome is unknown. All attempts of a
	// POST have the same Idempotency-Key.
	Idempotent bool
	// Wait extends the timeouts by the time that the broker may take on purpose, as in a long poll.
	Wait time.Duration
}

var (
	headerLine    = regexp.MustCompile(`^[\w.-]+\n[^\x00-\x08\x0a-\x1f\x7f]*$`)
	malformedPath = regexp.MustCompile(`^([^/]|//|$)|[^!-~]|[#\\]`)
	knownMethod   = regexp.MustCompile(`^(GET|HEAD|OPTIONS|POST|PUT|PATCH|DELETE)$`)
	dotSegment    = regexp.MustCompile(`/\.\.?(/|$)`)
	streamRoute   = regexp.MustCompile(`^/v1/queues/[^/]+/stream$`)
	framingHeader = regexp.MustCompile(
		`^(Accept-Encoding|Connection|Content-Length|Expect|Host|Transfer-Encoding|Upgrade)$`)
)

// refusal says why a call cannot be sent unchanged as one request with one JSON response.
func (r request) refusal() string {
	for name, values := range r.header {
		if framingHeader.MatchString(name) && values != nil {
			return "the library sets the headers for framing and encoding itself"
		}
	}
	target, err := url.ParseRequestURI(r.path)
	accept := strings.ToLower(strings.Join(r.header.Values("Accept"), ","))
	switch {
	case !knownMethod.MatchString(r.method):
		return "the method must be GET, HEAD, OPTIONS, POST, PUT, PATCH or DELETE"
	case len(r.path) > 65000:
		return "the path and query may have at most 65000 bytes"
	case err != nil || malformedPath.MatchString(r.path):
		return "the path must start with one / and be percent-encoded, as in /v1/queues"
	case dotSegment.MatchString(target.Path):
		return "a path cannot have the segment . or .."
	case streamRoute.MatchString(target.Path) || strings.Contains(accept, "text/event-stream"):
		return "a stream has no end; use receive or a worker, or poll the route"
	case r.method != http.MethodPost && !strings.HasPrefix(target.Path, "/v1/") &&
		target.Query().Has("Action"):
		return "an Action of the AWS or CMQ API may have an effect; use POST"
	}
	return ""
}

func (r Request) prepare() (request, *Error) {
	if r.Wait < 0 {
		return request{}, failure(ErrInvalidArgument, "Wait cannot be negative")
	}
	setDefault(&r.Method, http.MethodGet)
	prepared := request{method: strings.ToUpper(r.Method), path: r.Path, header: http.Header{}}
	prepared.wait = r.Wait
	if len(r.Query) > 0 {
		separator := "?"
		if strings.Contains(r.Path, "?") {
			separator = "&"
		}
		prepared.path += separator + r.Query.Encode()
	}
	for name, values := range r.Header {
		// net/http would refuse it with an error that looks like an unreachable node.
		if !headerLine.MatchString(name + "\n" + strings.Join(values, "")) {
			return request{}, failure(ErrInvalidArgument, "the header %q is malformed", name)
		}
		prepared.header[http.CanonicalHeaderKey(name)] = values
	}
	if reason := prepared.refusal(); reason != "" {
		return request{}, failure(ErrInvalidArgument, "%s", reason)
	}
	if prepared.method == http.MethodPost && prepared.header.Get("Idempotency-Key") == "" {
		prepared.header.Set("Idempotency-Key", newUUID())
	}
	var err *Error
	if raw, ok := r.Body.([]byte); ok {
		prepared.body = raw
	} else if r.Body != nil {
		prepared.body, err = encodeJSON(r.Body)
	}
	return prepared, err
}

// Do calls any route, and decodes the response's JSON into result unless one of them is absent.
// A *[]byte gets the body as it is. It refuses what it cannot send unchanged as one request with
// one JSON response.
func (c *Client) Do(ctx context.Context, r Request, result any) error {
	prepared, err := r.prepare()
	if err != nil {
		return err
	}
	tries := c.retries(r.Wait)
	switch prepared.method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		tries.readOnly, r.Idempotent = true, true
	case http.MethodPut, http.MethodDelete:
		r.Idempotent = true
	}
	if !tries.readOnly {
		defer beginCall(ctx).end()
	}

	answer := c.transport.attempt(ctx, prepared)
	for ; answer.err != nil; answer = c.transport.attempt(ctx, prepared) {
		prepared.noteFailure(answer.err)
		if answer.err.inDoubt && !r.Idempotent {
			return unknown(answer.err)
		}
		if err := tries.after(ctx, answer.err); err != nil {
			return err
		}
	}
	if raw, ok := result.(*[]byte); ok {
		*raw = answer.body
	} else if result != nil && len(answer.body) > 0 {
		if err := json.Unmarshal(answer.body, result); err != nil {
			const format = "the request succeeded, but its response does not fit the result: %w"
			misfit := failure(nil, format, err)
			misfit.Code, misfit.Status = "bad_response", answer.status
			misfit.RequestID = answer.requestID
			return misfit
		}
	}
	return nil
}
