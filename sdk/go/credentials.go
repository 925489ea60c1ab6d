package hqueue

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

var tokenPattern = regexp.MustCompile(`^[!-~]+$`)

// credentials hold the last good content of the token and TLS files.
type credentials struct {
	caFile    string
	certFile  string
	keyFile   string
	tokenFile string

	mutex sync.Mutex
	// tls is nil for plaintext.
	tls   *tls.Config
	token string
	// accepted is the last token that a broker accepted. Only a broker can tell that a newer one is half written.
	accepted string
}

func newCredentials(config Config) (*credentials, error) {
	if config.Token != "" && config.TokenFile != "" {
		return nil, errorf("Token and TokenFile cannot be combined")
	}
	config = withEnvironment(config)
	if (config.CertFile == "") != (config.KeyFile == "") {
		return nil, errorf("a client certificate and its key must be given together")
	}
	c := &credentials{
		caFile:    absolute(config.CAFile),
		certFile:  absolute(config.CertFile),
		keyFile:   absolute(config.KeyFile),
		tokenFile: absolute(config.TokenFile),
		tls:       config.TLS.Clone(),
	}
	err := c.reload()
	if config.Token != "" {
		err = errors.Join(err, c.setToken(config.Token))
	}
	if err != nil {
		return nil, asError(err)
	}
	if c.token != "" && c.tls == nil {
		return nil, errorf("a token is never sent in plaintext: set CAFile or TLS, or unset HQUEUE_TOKEN and HQUEUE_TOKEN_FILE")
	}
	c.accepted = c.token
	return c, nil
}

func withEnvironment(config Config) Config {
	if config.Token == "" && config.TokenFile == "" {
		if config.TokenFile = os.Getenv("HQUEUE_TOKEN_FILE"); config.TokenFile == "" {
			config.Token = os.Getenv("HQUEUE_TOKEN")
		}
	}
	if config.TLS != nil {
		return config
	}
	if config.CAFile == "" {
		config.CAFile = os.Getenv("HQUEUE_TLS_CA")
	}
	if config.CertFile == "" && config.KeyFile == "" {
		config.CertFile = os.Getenv("HQUEUE_TLS_CERT")
		config.KeyFile = os.Getenv("HQUEUE_TLS_KEY")
	}
	isOff := slices.Contains([]string{"", "0", "n", "no", "f", "false", "off"}, strings.ToLower(os.Getenv("HQUEUE_TLS")))
	if !isOff || config.CAFile != "" || config.CertFile != "" {
		config.TLS = &tls.Config{}
	}
	return config
}

// absolute keeps a path valid if the program changes its directory later.
func absolute(path string) string {
	if resolved, err := filepath.Abs(path); err == nil && path != "" {
		return resolved
	}
	return path
}

// current reads the files again. It returns the TLS settings, if any, and the tokens to try in turn.
func (c *credentials) current() (*tls.Config, []string) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	// A file that cannot be read keeps its last good content.
	_ = c.reload()
	return c.tls.Clone(), slices.Compact([]string{c.token, c.accepted})
}

func (c *credentials) noteAccepted(token string) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.accepted = token
}

func (c *credentials) reload() error {
	return errors.Join(c.loadCA(), c.loadCertificate(), c.loadToken())
}

func (c *credentials) loadCA() error {
	if c.caFile == "" {
		return nil
	}
	content, err := os.ReadFile(c.caFile)
	if err != nil {
		return errorf("cannot read the CA file: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(content) {
		return errorf("the CA file %s holds no certificate", c.caFile)
	}
	c.tls.RootCAs = pool
	return nil
}

func (c *credentials) loadCertificate() error {
	if c.certFile == "" {
		return nil
	}
	certificate, err := tls.LoadX509KeyPair(c.certFile, c.keyFile)
	if err != nil {
		return errorf("cannot read the client certificate %s or its key: %w", c.certFile, err)
	}
	c.tls.Certificates = []tls.Certificate{certificate}
	return nil
}

func (c *credentials) loadToken() error {
	if c.tokenFile == "" {
		return nil
	}
	content, err := os.ReadFile(c.tokenFile)
	var withPath *fs.PathError
	if errors.As(err, &withPath) {
		// The file's name is left out, because it may be the token itself by mistake.
		return errorf("cannot read the token file (TokenFile or HQUEUE_TOKEN_FILE): %w", withPath.Err)
	}
	return c.setToken(strings.TrimPrefix(string(content), "\ufeff"))
}

func (c *credentials) setToken(text string) error {
	token := strings.TrimSpace(text)
	if !tokenPattern.MatchString(token) {
		return errorf("invalid token: expected one token and nothing else")
	}
	c.token = token
	return nil
}
