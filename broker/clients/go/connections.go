package millrace

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"
)

// Below the broker's 75 s, so that it never closes a connection under a request.
const idleTimeout = 50 * time.Second

// connections is a connection pool that starts over when the certificates change.
type connections struct {
	timeout time.Duration
	proxy   *proxy

	mu   sync.Mutex
	tls  *tls.Config
	http *http.Transport
}

// using returns the connections that have this TLS configuration.
func (c *connections) using(config *tls.Config) *http.Transport {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.http != nil && c.tls == config {
		return c.http
	}
	if c.http != nil {
		// This also closes the busy ones when they become idle. A TLS close may block.
		go c.http.CloseIdleConnections()
	}
	c.tls, c.http = config, &http.Transport{
		DialContext:         (&net.Dialer{Timeout: c.timeout}).DialContext,
		TLSClientConfig:     config,
		TLSHandshakeTimeout: c.timeout,
		DisableCompression:  true,
		MaxIdleConnsPerHost: concurrentRequests,
		IdleConnTimeout:     idleTimeout,
	}
	if c.proxy != nil {
		c.http.Proxy = c.proxy.choose
		c.http.ProxyConnectHeader = http.Header{"User-Agent": {userAgent}}
	}
	return c.http
}

func (c *connections) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.http != nil {
		c.http.CloseIdleConnections()
	}
}
