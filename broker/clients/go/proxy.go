package millrace

import (
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
)

// proxy is the HTTP proxy of MILLRACE_PROXY. Unlike [http.ProxyFromEnvironment], it applies only
// on request, and makes no exception for localhost, as in the CLI.
type proxy struct {
	url        *url.URL
	exceptions []string
}

// proxyFor returns nil if URLs with this scheme have no proxy.
func proxyFor(scheme string) (*proxy, *Error) {
	name := "MILLRACE_PROXY"
	setting, exceptions := strings.TrimSpace(os.Getenv(name)), os.Getenv("MILLRACE_NO_PROXY")
	if setting == "env" {
		if name = strings.ToUpper(scheme) + "_PROXY"; inEitherCase(name) == "" {
			name = "ALL_PROXY"
		}
		setting, exceptions = inEitherCase(name), exceptions+","+inEitherCase("NO_PROXY")
	}
	if setting == "" {
		return nil, nil
	}
	if !strings.Contains(setting, "://") {
		setting = "http://" + setting
	}
	address, err := url.Parse(setting)
	if err != nil || address.Scheme != "http" || !hasHostAndPort(address) ||
		strings.Trim(address.Path, "/") != "" || strings.ContainsAny(setting, "?#") {
		// The value is not quoted, since it may have a password.
		const format = "%s must be http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with " +
			"special characters percent-encoded"
		return nil, failure(ErrBadAddress, format, name)
	}
	list := strings.Fields(strings.ReplaceAll(strings.ToLower(exceptions), ",", " "))
	return &proxy{address, list}, nil
}

func inEitherCase(name string) string {
	value := strings.TrimSpace(os.Getenv(name))
	setDefault(&value, strings.TrimSpace(os.Getenv(strings.ToLower(name))))
	return value
}

func (p *proxy) choose(r *http.Request) (*url.URL, error) {
	host := strings.ToLower(r.URL.Hostname())
	for _, exception := range p.exceptions {
		if exception == "*" || covers(exception, host) {
			return nil, nil
		}
	}
	return p.url, nil
}

// covers matches an address with addresses and networks, and a name with its domains.
func covers(exception, host string) bool {
	address, err := netip.ParseAddr(host)
	if err != nil {
		return strings.HasSuffix("."+host, "."+strings.TrimLeft(exception, "*."))
	}
	if network, err := netip.ParsePrefix(exception); err == nil {
		return network.Contains(address)
	}
	single, err := netip.ParseAddr(strings.Trim(exception, "[]"))
	return err == nil && single == address
}
