// Package millrace has producers and workers for the Millrace event broker.
//
// A [Client] batches concurrent events, repeats requests across nodes without storing an event
// twice, and keeps the order of each key. A [Worker] runs handlers and extends their leases.
package millrace

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"
)

// Client is a connection to a broker. It is safe for concurrent use.
type Client struct {
	transport *transport
	producer  *producer
	// ctx ends when Close stops waiting, and with it all requests in the background.
	ctx     context.Context
	abandon context.CancelFunc

	mu      sync.Mutex
	closing chan struct{}
	workers sync.WaitGroup
}

// NewClient checks the configuration and loads its certificates. It sends no request.
func NewClient(config Config) (*Client, error) {
	if err := config.complete(); err != nil {
		return nil, err
	}
	tlsConfig, err := config.loadTLS()
	if err != nil {
		return nil, err
	}
	c := &Client{transport: newTransport(config, tlsConfig), closing: make(chan struct{})}
	c.ctx, c.abandon = context.WithCancel(context.Background())
	c.producer = newProducer(c.ctx, c.transport)
	return c, nil
}

// Flush waits until the events that are in the buffer now have their results.
func (c *Client) Flush(ctx context.Context) error {
	for _, pending := range c.producer.snapshot() {
		select {
		case <-pending.done:
		case <-ctx.Done():
			return interrupted(ctx)
		}
	}
	return nil
}

// Close stops the workers, waits for the buffered events, and closes the connections. If ctx ends
// first, it abandons the workers' messages, fails the events, and returns an error.
//
// A handler must not call it, since it waits for the handlers: use [Worker.Stop]. It can refuse
// such a call only if ctx comes from the handler's context.
func (c *Client) Close(ctx context.Context) error {
	if ctx.Value(handlerKey{c}) != nil {
		return failure(ErrInvalidArgument, "a handler cannot close its client; stop the worker")
	}
	c.mu.Lock()
	if !isClosed(c.closing) {
		close(c.closing)
	}
	c.mu.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.workers.Wait() // Their handlers may still publish.
		c.producer.close()
		c.transport.closed.Store(true)
		c.transport.endLookups()
		c.transport.conns.CloseIdleConnections()
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		c.abandon()
		<-done
		return interrupted(ctx)
	}
}

// addWorker makes Close wait for a worker, unless it is too late for that.
func (c *Client) addWorker() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if isClosed(c.closing) {
		return false
	}
	c.workers.Add(1)
	return true
}

func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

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

var headerLine = regexp.MustCompile(`^[\w.-]+\n[^\x00-\x08\x0a-\x1f\x7f]*$`)

var (
	malformedPath = regexp.MustCompile(`^([^/]|//|$)|[^!-~]|[#\\]`)
	knownMethod   = regexp.MustCompile(`^(GET|HEAD|OPTIONS|POST|PUT|PATCH|DELETE)$`)
	dotSegment    = regexp.MustCompile(`/\.\.?(/|$)`)
	streamRoute   = regexp.MustCompile(`^/v1/queues/[^/]+/stream$`)
)

var ownHeaders = []string{
	"Accept-Encoding", "Connection", "Content-Length", "Expect", "Host", "Transfer-Encoding",
	"Upgrade",
}

// refusal says why a request would reach another route, never end, or have an effect as a read.
func (r request) refusal() string {
	for _, name := range ownHeaders {
		if r.header[name] != nil {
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
// A *[]byte gets the body as it is.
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
	answer := c.transport.attempt(ctx, prepared)
	for ; answer.err != nil; answer = c.transport.attempt(ctx, prepared) {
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

func (c *Client) retries(extra time.Duration) *retries {
	return &retries{deadline: time.Now().Add(c.transport.config.Timeout).Add(extra)}
}
