package millrace

import (
	"context"
	"crypto/tls"
	"log"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"
)

// Config has the options of a client. A field with its zero value gets the default.
type Config struct {
	// URLs are the nodes. If nil: $MILLRACE_SERVER, with commas, or http://127.0.0.1:7440.
	URLs []string
	// Token defaults to the content of $MILLRACE_TOKEN_FILE, or to $MILLRACE_TOKEN.
	Token string
	// TokenFunc replaces Token. It is called for each request, also concurrently, and must
	// return when its context ends. Its errors are retried, and their text is never shown.
	TokenFunc func(context.Context) (string, error)
	// CAFile has the authority to trust, as PEM. It defaults to $MILLRACE_CA.
	CAFile string
	// CertFile has the client's certificate, as PEM. It defaults to $MILLRACE_CERT.
	CertFile string
	// KeyFile has the private key, unless CertFile does. All three files are reloaded when they
	// change.
	KeyFile string
	// TLS is the base for https connections, and is copied. The three files replace its
	// authorities and its certificate. Their variables apply only where it has none.
	TLS *tls.Config
	// Account is the account to work in. It defaults to $MILLRACE_ACCOUNT.
	Account string
	// Timeout is how long a call is retried, by default 60 s. Keep it well below the
	// deduplication_seconds of the destinations.
	Timeout time.Duration
	// RequestTimeout is how long a node may be silent, by default 10 s. At most a third of
	// Timeout applies, and in a worker a sixth of its lease.
	RequestTimeout time.Duration
	// BufferBytes bounds the events without a result, counting 2 KiB more for each. The default
	// is 32 MiB.
	BufferBytes int
	// DisableFollowLeader keeps all requests at one node until it fails. By default, those for
	// a topic or queue go to the URL of the node that leads it.
	DisableFollowLeader bool
	// Slog gets the log, with levels and fields. It takes a *slog.Logger.
	Slog StructuredLogger
	// Logger gets the log as lines if Slog is nil. It defaults to the standard logger.
	Logger *log.Logger
	// Marshal replaces encoding/json for an event's data, unless that is a string, a []byte or a
	// json.RawMessage. It must return JSON.
	Marshal func(value any) ([]byte, error)
	// Unmarshal replaces encoding/json in [Message.Decode].
	Unmarshal func(data []byte, target any) error
	// Trace returns the trace for an event that has none. It defaults to [TraceFrom].
	Trace func(context.Context) Trace
}

// tokenFileError may be shown, unlike the error of an application's function.
type tokenFileError struct{ error }

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// complete fills in the defaults and checks the values.
func (c *Config) complete() *Error {
	if c.Timeout < 0 || c.RequestTimeout < 0 || c.BufferBytes < 0 {
		return failure(ErrInvalidArgument, "the timeouts and BufferBytes cannot be negative")
	}
	c.TLS = c.TLS.Clone()
	if c.TLS == nil || c.TLS.RootCAs == nil {
		setDefault(&c.CAFile, os.Getenv("MILLRACE_CA"))
	}
	if c.TLS == nil || len(c.TLS.Certificates) == 0 && c.TLS.GetClientCertificate == nil {
		setDefault(&c.CertFile, os.Getenv("MILLRACE_CERT"))
	}
	setDefault(&c.Account, os.Getenv("MILLRACE_ACCOUNT"))
	setDefault(&c.Timeout, time.Minute)
	setDefault(&c.RequestTimeout, 10*time.Second)
	setDefault(&c.BufferBytes, 32<<20)
	setDefault(&c.Logger, log.Default())
	if c.Slog == nil {
		c.Slog = plainLogger{c.Logger}
	}
	c.RequestTimeout = least(c.RequestTimeout, c.Timeout/3)
	if c.Trace == nil {
		c.Trace = TraceFrom
	}
	if file := os.Getenv("MILLRACE_TOKEN_FILE"); file != "" && c.Token == "" && c.TokenFunc == nil {
		c.TokenFunc = func(context.Context) (string, error) {
			text, err := os.ReadFile(file)
			if err != nil {
				return "", tokenFileError{err}
			}
			return string(text), nil
		}
	}
	setDefault(&c.Token, os.Getenv("MILLRACE_TOKEN"))
	if c.Account != "" && !isVisible(c.Account) {
		return failure(ErrInvalidArgument, "Account must consist of visible ASCII characters")
	}
	if c.URLs == nil {
		server := os.Getenv("MILLRACE_SERVER")
		setDefault(&server, "http://127.0.0.1:7440")
		c.URLs = strings.Split(server, ",")
	}
	var err *Error
	c.URLs, err = checkURLs(c.URLs)
	return err
}

func isVisible(text string) bool {
	isOther := func(r rune) bool { return r < '!' || r > '~' }
	return text != "" && strings.IndexFunc(text, isOther) < 0
}

// checkURLs does not quote a URL in its errors, since that could contain a secret.
func checkURLs(texts []string) ([]string, *Error) {
	malformed := failure(ErrBadAddress, "give each node as http://HOST:PORT or https://HOST:PORT")
	var nodes []string
	for _, text := range texts {
		node, err := url.Parse(strings.TrimSpace(text))
		if err != nil || node.Scheme != "http" && node.Scheme != "https" || !hasHostAndPort(node) {
			return nil, malformed
		}
		if node.User != nil || strings.ContainsAny(text, "?#") {
			return nil, failure(ErrBadAddress, "a URL cannot have credentials, ? or #; use Token")
		}
		if nodes != nil && !strings.HasPrefix(nodes[0], node.Scheme+":") {
			return nil, failure(ErrBadAddress, "the URLs mix http and https; use one scheme")
		}
		nodes = append(nodes, strings.TrimRight(node.String(), "/"))
	}
	if nodes == nil {
		return nil, malformed
	}
	return nodes, nil
}

// hasHostAndPort accepts an absent port.
func hasHostAndPort(address *url.URL) bool {
	_, err := strconv.ParseUint("0"+address.Port(), 10, 16)
	return err == nil && address.Hostname() != ""
}
