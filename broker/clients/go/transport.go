package millrace

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

const (
	concurrentRequests = 32
	featureRetry       = 5 * time.Minute
	warningInterval    = 10 * time.Second
	// Below the broker's 75 s, so that it never closes a connection under a request.
	idleTimeout = 50 * time.Second
)

// transport chooses the node, adds the token, and remembers what an older broker lacks.
type transport struct {
	config  Config
	tls     *tls.Config
	conns   *http.Transport
	turns   chan struct{}
	nodes   *nodes
	closed  atomic.Bool
	dropped cooldowns
	warned  cooldowns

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
}

// pollLine has connections of its own, so that hanging up cannot hit another request.
type pollLine struct {
	conns  *http.Transport
	hangUp <-chan struct{}
}

func newTransport(config Config, tlsConfig *tls.Config) *transport {
	t := &transport{config: config, tls: tlsConfig, turns: make(chan struct{}, concurrentRequests)}
	t.conns = t.newConns()
	t.nodes = newNodes(len(config.URLs), !config.DisableFollowLeader)
	t.lookups, t.endLookups = context.WithCancel(context.Background())
	return t
}

func (t *transport) newConns() *http.Transport {
	return &http.Transport{
		DialContext:         (&net.Dialer{Timeout: t.config.RequestTimeout}).DialContext,
		TLSClientConfig:     t.tls,
		TLSHandshakeTimeout: t.config.RequestTimeout,
		DisableCompression:  true,
		MaxIdleConnsPerHost: concurrentRequests,
		IdleConnTimeout:     idleTimeout,
	}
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

// warn leaves out repetitions of a subject, so that an outage does not flood the log.
func (t *transport) warn(subject string, detail any) {
	if t.warned.add(subject, warningInterval) {
		text := strings.TrimPrefix(fmt.Sprint(detail), "millrace: ")
		t.config.Logger.Printf("millrace: %s: %s", subject, text)
	}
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
	token, err := t.token(ctx, r.timeout)
	if err != nil {
		return &response{err: err}
	}
	answer := t.send(ctx, r, token)
	if answer.status == 401 {
		// The token may have been rotated while the request was on its way.
		if newer, err := t.token(ctx, r.timeout); err != nil {
			return &response{err: err}
		} else if newer != token {
			return t.send(ctx, r, newer)
		}
	}
	return answer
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

func (t *transport) send(ctx context.Context, r request, token string) *response {
	header := http.Header{}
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
	if token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	r.header = header
	conns, urls := t.conns, t.config.URLs
	if r.poll != nil {
		conns = r.poll.conns
	}
	node, tries := t.nodes.choose(r.path)
	for tried := 1; ; tried++ {
		answer := exchange(ctx, conns, urls[node], r)
		if answer.err == nil {
			for _, unknown := range t.nodes.hinted(node, r.path, answer.leader) {
				go t.lookUp(unknown, header)
			}
		}
		if answer.err == nil || ctx.Err() != nil {
			return answer
		}
		if answer.status == 0 || answer.status >= 500 || answer.err.kind == ErrBadAddress {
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
		},
	}
	var me struct{ Node json.Number }
	answer := exchange(t.lookups, t.conns, t.config.URLs[node], r)
	if answer.err == nil && json.Unmarshal(answer.body, &me) == nil {
		t.nodes.identified(node, me.Node.String())
	}
}
