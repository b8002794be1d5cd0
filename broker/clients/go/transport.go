package millrace

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

const (
	concurrentRequests = 32
	featureRetry       = 5 * time.Minute
	version            = "0.6.0-dev"
	userAgent          = "millrace-go/" + version
	// The slowest uplink, in bytes per second, on which a first attempt succeeds.
	slowUplink = 32 << 10
)

// transport chooses the node, adds the token, and remembers what an older broker lacks.
type transport struct {
	config       Config
	log          *throttledLog
	certificates *certificates
	conns        *connections
	turns        chan struct{}
	nodes        *nodes
	closed       atomic.Bool
	hasMetBroker atomic.Bool // One of the URLs has answered as a broker.
	dropped      cooldowns

	lookups    context.Context
	endLookups context.CancelFunc
}

type request struct {
	method, path string
	header       http.Header
	body         []byte
	timeout      time.Duration // Replaces RequestTimeout.
	wait         time.Duration // The time that the broker may take on purpose.
	urgent       bool          // It does not wait for its turn.
	poll         *pollLine
	timeouts     int    // The earlier attempts that timed out.
	onSent       func() // If set, it is called when the request has been written.
	// If set, it reads the body of a success, and reports whether that is a broker's.
	decode func(body []byte) bool
}

// uploadTime is how long the body may still be on its way, hidden by buffers.
func (r request) uploadTime() time.Duration {
	return time.Second / slowUplink * time.Duration(len(r.body)) << least(r.timeouts, 6)
}

func (r *request) noteFailure(err *Error) {
	if errors.Is(err.cause, errSilence) {
		r.timeouts++
	}
}

// pollLine has connections of its own, so that hanging up cannot hit another request.
type pollLine struct {
	conns  *connections
	hangUp <-chan struct{}
}

func newTransport(config Config) (*transport, *Error) {
	scheme, _, _ := strings.Cut(config.URLs[0], ":")
	proxy, err := proxyFor(scheme)
	if err != nil {
		return nil, err
	}
	t := &transport{
		config: config, log: newThrottledLog(config.Slog),
		conns: &connections{timeout: config.RequestTimeout, proxy: proxy},
		turns: make(chan struct{}, concurrentRequests),
		nodes: newNodes(len(config.URLs), !config.DisableFollowLeader),
	}
	if t.certificates, err = loadCertificates(config, t.log); err != nil {
		return nil, err
	}
	t.lookups, t.endLookups = context.WithCancel(context.Background())
	return t, nil
}

func (t *transport) newPollLine(hangUp <-chan struct{}) *pollLine {
	return &pollLine{&connections{timeout: t.conns.timeout, proxy: t.conns.proxy}, hangUp}
}

func (t *transport) close() {
	t.closed.Store(true)
	t.endLookups()
	t.conns.close()
	t.log.flush()
}

func (t *transport) supports(feature string) bool { return !t.dropped.has(feature) }

// dropIfUnsupported stops using a feature for a while if the error is that of an older broker.
func (t *transport) dropIfUnsupported(feature string, err *Error) bool {
	switch err.Code {
	case "unknown_field", "unknown_parameter", "not_found", "upgrade_first":
		t.dropped.add(feature, featureRetry)
		return true
	}
	return false
}

// logFailure logs a failed attempt. Its cause is the innermost error, which names no local port.
func (t *transport) logFailure(node string, r request, err *Error) {
	cause := err.Code
	for inner := err.cause; inner != nil; inner = errors.Unwrap(inner) {
		cause = err.Code + inner.Error()
	}
	route, _, _ := strings.Cut(r.path, "?")
	t.log.warn(node+cause, "a request failed",
		"url", node, "method", r.method, "path", route, "error", err)
}

// attempt sends a request to one node.
func (t *transport) attempt(ctx context.Context, r request) *response {
	// A proxy may resolve these, which would make the request one for another route.
	route, _, _ := strings.Cut(r.path, "?")
	if route += "/"; strings.Contains(route, "/./") || strings.Contains(route, "/../") {
		return &response{err: failure(ErrInvalidArgument, "a name cannot be . or ..")}
	}
	setDefault(&r.timeout, t.config.RequestTimeout)
	if !r.urgent && r.wait == 0 {
		select {
		case t.turns <- struct{}{}:
			defer func() { <-t.turns }()
		case <-ctx.Done():
		}
	}
	if t.closed.Load() {
		return &response{err: closedError()}
	}
	if ctx.Err() != nil {
		return &response{err: interrupted(ctx)}
	}
	used, err := t.credentials(ctx, r.timeout, reloadInterval)
	if err != nil {
		return &response{err: err}
	}
	answer := t.send(ctx, r, used)
	if answer.status == 401 || answer.err != nil && answer.err.kind == ErrCertificate {
		// They may have been renewed while the request was on its way.
		if newer, err := t.credentials(ctx, r.timeout, 0); err != nil {
			return &response{err: err}
		} else if newer != used {
			return t.send(ctx, r, newer)
		}
	}
	return answer
}

type credentials struct {
	token string
	tls   *tls.Config
}

func (t *transport) credentials(
	ctx context.Context, timeout, maxAge time.Duration,
) (credentials, *Error) {
	token, err := t.token(ctx, timeout)
	if err != nil && ctx.Err() == nil {
		t.log.warn(err.Detail, "there is no usable token", "error", err)
	}
	return credentials{token, t.certificates.current(maxAge)}, err
}

func (t *transport) token(ctx context.Context, timeout time.Duration) (string, *Error) {
	token := t.config.Token
	if t.config.TokenFunc != nil {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		var cause error
		if token, cause = t.config.TokenFunc(ctx); cause != nil {
			// Its text could contain the token.
			err := failure(ErrAuth, "getting the token failed with %T", cause)
			if file, isOwn := cause.(tokenFileError); isOwn {
				err = failure(ErrAuth, "cannot read MILLRACE_TOKEN_FILE: %w", file.error)
			}
			err.transient = true
			return "", err
		}
		// A file that is rewritten in place is empty for a moment.
		if strings.TrimSpace(token) == "" {
			err := failure(ErrAuth, "the token is empty; check its file or function")
			err.transient = true
			return "", err
		}
	} else if token == "" {
		return "", nil
	}
	if token = strings.TrimSpace(token); !isVisible(token) {
		return "", failure(ErrAuth, "a token must consist of visible ASCII characters")
	}
	return token, nil
}

func (t *transport) send(ctx context.Context, r request, as credentials) *response {
	header := http.Header{"User-Agent": {userAgent}}
	if len(r.body) > 0 {
		header.Set("Content-Type", "application/json")
	}
	if t.config.Account != "" {
		header.Set("Millrace-Account", t.config.Account)
	}
	for name, values := range r.header {
		// net/http silently repeats a request with these headers, which would hide that an attempt
		// is in doubt. It only looks for their canonical spelling.
		if name = http.CanonicalHeaderKey(name); strings.HasSuffix(name, "Idempotency-Key") {
			name = strings.ToLower(name)
		}
		header[name] = values
	}
	if as.token != "" {
		header.Set("Authorization", "Bearer "+as.token)
	}
	r.header = header
	conns, urls := t.conns, t.config.URLs
	if r.poll != nil {
		conns = r.poll.conns
	}
	node, tries := t.nodes.choose(r.path)
	for tried := 1; ; tried++ {
		answer := exchange(ctx, conns.using(as.tls), urls[node], r)
		answer.node = urls[node]
		isForeign := t.checkOrigin(r, answer)
		if answer.err == nil {
			for _, unknown := range t.nodes.hinted(node, r.path, answer.leader) {
				go t.lookUp(unknown, header)
			}
		}
		if answer.err == nil || ctx.Err() != nil {
			return answer
		}
		// What has cut this connection silently has probably cut the idle ones too.
		if errors.Is(answer.err.cause, errSilence) {
			t.conns.close()
		}
		// The broker's final refusals go to the caller at once, and some are expected.
		isRefusal := !answer.err.transient && errors.Is(answer.err, ErrRefused)
		if isHungUp := r.poll != nil && isClosed(r.poll.hangUp); !isRefusal && !isHungUp {
			t.logFailure(urls[node], r, answer.err)
		}
		if answer.status == 0 || answer.status >= 500 || isForeign {
			t.nodes.failed(node)
		}
		// One node with a bad certificate is no reason to give up on the others.
		if answer.status != 0 || answer.err.transient || tried >= tries {
			return answer
		}
		node, _ = t.nodes.choose(r.path)
	}
}

// lookUp asks a URL for its node's number, with the credentials of a request that succeeded.
func (t *transport) lookUp(node int, sent http.Header) {
	r := request{
		method: http.MethodGet, path: "/v1/me", timeout: t.config.RequestTimeout,
		header: http.Header{
			"Authorization": sent["Authorization"], "Millrace-Account": sent["Millrace-Account"],
			"User-Agent": {userAgent},
		},
	}
	var me struct{ Node json.Number }
	conns := t.conns.using(t.certificates.current(reloadInterval))
	answer := exchange(t.lookups, conns, t.config.URLs[node], r)
	if answer.err == nil && json.Unmarshal(answer.body, &me) == nil {
		t.nodes.identified(node, me.Node.String())
	}
}
