package millrace

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// response is the outcome of an attempt. Its status is zero if no node answered.
type response struct {
	node       string // Its URL.
	status     int
	body       []byte
	requestID  string
	leader     string // The number of the node to which the request was forwarded.
	queueKind  string // Only a receive names it, and not that of an older broker.
	retryAfter time.Duration
	err        *Error
	isProblem  bool // The body is an error document of the broker.
	wasSent    bool // Without a status: whether the request had a connection.
}

// decodeInto returns a request's decode. The broker always sends the list, a part of target.
func decodeInto[T any](target any, list *[]T) func([]byte) bool {
	return func(body []byte) bool { return json.Unmarshal(body, target) == nil && *list != nil }
}

var errSilence = errors.New("timed out")

// progress reports each read.
type progress struct {
	reader io.Reader
	report func()
}

func (p progress) Read(buffer []byte) (int, error) {
	p.report()
	return p.reader.Read(buffer)
}

// exchange makes one HTTP request, and gives up when the node has been silent for too long.
func exchange(caller context.Context, conns *http.Transport, node string, r request) *response {
	ctx, cancel := context.WithCancel(caller)
	defer cancel()
	silence := time.AfterFunc(r.timeout, cancel)
	defer silence.Stop()
	var connected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		// net/http takes a second connection only if the first cannot have had an effect.
		GetConn: func(string) { connected.Store(false) },
		GotConn: func(got httptrace.GotConnInfo) {
			connected.Store(true)
			silence.Reset(r.timeout + r.uploadTime())
			if r.poll != nil {
				go r.poll.watch(ctx, got.Conn)
			}
		},
		WroteRequest: func(httptrace.WroteRequestInfo) {
			silence.Reset(r.timeout + r.uploadTime() + r.wait)
			if r.onSent != nil {
				r.onSent()
			}
		},
	})
	sent, err := http.NewRequestWithContext(traced, r.method, node+r.path, bytes.NewReader(r.body))
	if err != nil {
		return &response{err: failure(ErrInvalidArgument, "the method or the path is malformed")}
	}
	sent.Header = r.header
	// A small body is one piece, and net/http writes it with the header only if it is not wrapped.
	if len(r.body) > slowUplink {
		written := func() { silence.Reset(r.timeout + r.uploadTime()) }
		sent.GetBody = func() (io.ReadCloser, error) {
			return io.NopCloser(progress{bytes.NewReader(r.body), written}), nil
		}
		sent.Body, _ = sent.GetBody()
	}
	answer, err := conns.RoundTrip(sent)
	if err == nil {
		defer answer.Body.Close()
		var body bytes.Buffer
		_, err = body.ReadFrom(progress{answer.Body, func() { silence.Reset(r.timeout) }})
		if err == nil {
			return interpret(node, r.method, answer, body.Bytes())
		}
	}
	if caller.Err() != nil {
		stopped := interrupted(caller)
		stopped.inDoubt = connected.Load()
		return &response{err: stopped}
	}
	// A timeout of the dialer would pass for the end of the caller's context.
	if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) {
		err = errSilence
	}
	wasSent := connected.Load()
	return &response{err: connectionError(node, err, wasSent), wasSent: wasSent}
}

// watch ends a long poll with a half-close. Unlike a close, that lets a response on its way arrive.
func (l *pollLine) watch(ctx context.Context, conn net.Conn) {
	young := time.NewTimer(pollAgeMin)
	defer young.Stop()
	select {
	case <-ctx.Done():
		return
	case <-young.C:
	}
	select {
	case <-ctx.Done():
	case <-l.hangUp:
		if secure, ok := conn.(*tls.Conn); ok {
			conn = secure.NetConn()
		}
		if tcp, ok := conn.(*net.TCPConn); ok {
			_ = tcp.CloseWrite() // If it fails, the connection has already ended.
		}
	}
}

func interpret(node, method string, answer *http.Response, body []byte) *response {
	status := answer.StatusCode
	r := &response{status: status, body: body, requestID: answer.Header.Get("X-Request-Id")}
	r.leader = answer.Header.Get("Millrace-Leader")
	r.queueKind = answer.Header.Get("Millrace-Queue-Kind")
	// This gives 0 for a date, and its maximum for a number that is too large.
	seconds, _ := strconv.ParseUint(answer.Header.Get("Retry-After"), 10, 32)
	r.retryAfter = time.Duration(seconds) * time.Second
	bare := func(detail string) *Error {
		return problem{Code: fmt.Sprint("http_", status), Detail: detail, Status: status}.toError(r)
	}
	var document problem
	switch {
	case status < 300 || status == 304:
	case status >= 400 && json.Unmarshal(body, &document) == nil && document.Code != "":
		document.Status = status
		r.err = document.toError(r)
		r.isProblem = true
	case status >= 400 && method == http.MethodHead:
		const detail = "a response to HEAD has no details; use GET to see them"
		r.err = bare(detail)
	case status >= 500, status == 401, status == 403, status == 408, status == 413, status == 429:
		r.err = bare("a proxy at " + node + " failed")
		// Only the broker's own 503 promises that nothing has happened.
		r.err.inDoubt = status >= 500
	case status == 407:
		const format = "the proxy for %s answers 407; check the credentials in MILLRACE_PROXY"
		r.err = failure(ErrBadAddress, format, node)
		r.err.Status = status
	default:
		const format = "%s answers %d, and not as a Millrace broker; check the URL"
		r.err = failure(ErrBadAddress, format, node, status)
		r.err.Status = status
	}
	return r
}

var certificateAlert = regexp.MustCompile(`remote error: tls: .*(certificate|decrypting)`)

// connectionError goes by texts, since Go 1.19 has no types for most of these causes.
func connectionError(node string, cause error, connected bool) *Error {
	switch {
	case !connected && strings.Contains(cause.Error(), "x509: "):
		const format = "the certificate of %s is not trusted: %w; check CAFile"
		return failure(ErrCertificate, format, node, cause)
	case certificateAlert.MatchString(cause.Error()):
		const format = "%s refused the client's certificate: %w; check CertFile"
		return failure(ErrCertificate, format, node, cause)
	case !connected && errors.As(cause, new(tls.RecordHeaderError)):
		return failure(ErrBadAddress, "%s does not speak TLS; check the scheme and the port", node)
	case strings.Contains(cause.Error(), "malformed HTTP"):
		return failure(ErrBadAddress, "%s does not speak HTTP; check the port, or use https", node)
	case !connected:
		return failure(ErrUnavailable, "cannot connect to %s: %w", node, cause)
	}
	err := failure(ErrUnavailable, "no response from %s: %w", node, cause)
	err.inDoubt = true
	return err
}
