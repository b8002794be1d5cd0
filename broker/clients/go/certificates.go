package millrace

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"os"
	"reflect"
	"strings"
	"sync"
	"time"
)

const reloadInterval = time.Second

// certificates keeps the TLS configuration in step with its files. It is nil without TLS.
type certificates struct {
	config Config
	log    *throttledLog

	mu      sync.Mutex
	checked time.Time
	files   pemFiles
	tls     *tls.Config // Replaced, never changed.
}

type pemFiles struct{ ca, cert, key []byte }

func loadCertificates(config Config, log *throttledLog) (*certificates, *Error) {
	if strings.HasPrefix(config.URLs[0], "http:") {
		return nil, nil
	}
	if config.KeyFile != "" && config.CertFile == "" {
		return nil, failure(ErrCertificate, "KeyFile needs a CertFile")
	}
	c := &certificates{config: config, log: log, checked: time.Now()}
	return c, c.load()
}

// current returns the configuration for new connections, as the files were at most maxAge ago.
func (c *certificates) current(maxAge time.Duration) *tls.Config {
	if c == nil {
		return nil
	}
	var err *Error
	c.mu.Lock()
	if time.Since(c.checked) >= maxAge {
		c.checked, err = time.Now(), c.load()
	}
	config := c.tls
	c.mu.Unlock()
	if err != nil {
		c.log.warn(err.Detail, "keeping the previous certificates", "error", err)
	}
	return config
}

func (c *certificates) load() *Error {
	var files pemFiles
	for _, file := range []struct {
		option, path string
		content      *[]byte
	}{
		{"CAFile", c.config.CAFile, &files.ca},
		{"CertFile", c.config.CertFile, &files.cert},
		{"KeyFile", c.config.KeyFile, &files.key},
	} {
		if file.path == "" {
			continue
		}
		pem, err := os.ReadFile(file.path)
		if err != nil {
			return failure(ErrCertificate, "cannot load %s: %w", file.option, err)
		}
		// The parsers would silently skip a block that is half written.
		isCut := bytes.Count(pem, []byte("-----BEGIN")) > bytes.Count(pem, []byte("-----END"))
		if isCut && c.tls != nil {
			return failure(ErrCertificate, "%s %s is incomplete", file.option, file.path)
		}
		*file.content = pem
	}
	if c.tls != nil && reflect.DeepEqual(files, c.files) {
		return nil
	}
	config, err := c.parse(files)
	if err == nil {
		c.files, c.tls = files, config
	}
	return err
}

func (c *certificates) parse(files pemFiles) (*tls.Config, *Error) {
	config := c.config.TLS.Clone()
	setDefault(&config, &tls.Config{})
	setDefault(&config.MinVersion, tls.VersionTLS12)
	config.NextProtos = nil // A shared configuration may offer HTTP/2, which is not used here.
	if c.config.CAFile != "" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(files.ca) {
			return nil, failure(ErrCertificate, "CAFile %s has no certificate", c.config.CAFile)
		}
	}
	if c.config.CertFile != "" {
		if c.config.KeyFile == "" {
			files.key = files.cert
		}
		pair, err := tls.X509KeyPair(files.cert, files.key)
		if err != nil {
			const format = "cannot load CertFile %s with its key: %w"
			return nil, failure(ErrCertificate, format, c.config.CertFile, err)
		}
		// Certificates would withhold one of another authority, and the error would not name it.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &pair, nil
		}
	}
	return config, nil
}
