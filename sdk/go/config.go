package hqueue

import (
	"cmp"
	"crypto/tls"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	defaultAddress = "127.0.0.1:9190"
	defaultTimeout = 30 * time.Second
)

// A Config holds the settings of a [Client]. The zero value takes them from the environment.
type Config struct {
	// URL names the brokers, as hqueue://HOST:PORT[,HOST:PORT]. The default is HQUEUE_CONNECT, or else 127.0.0.1:9190.
	URL string

	// CAFile turns TLS on, and holds the CAs to trust instead of the system's. The default is HQUEUE_TLS_CA.
	// Like the other files, it is read again for each connection. While a file is missing or half written, its last good content is used.
	CAFile string
	// CertFile and KeyFile turn TLS on, and hold a client certificate. The defaults are HQUEUE_TLS_CERT and HQUEUE_TLS_KEY.
	CertFile string
	KeyFile  string
	// TLS turns TLS on with these settings, and the HQUEUE_TLS variables are then ignored. The fields above override its CAs and certificates.
	TLS *tls.Config
	// Token, or the token in TokenFile, authenticates each connection, which needs TLS. The default is HQUEUE_TOKEN_FILE, or else HQUEUE_TOKEN.
	Token     string
	TokenFile string

	// Timeout bounds each call to a broker, and the time in which an operation starts new tries. The default is 30 seconds.
	Timeout time.Duration
	// Logger gets warnings and errors. The default is [slog.Default].
	Logger *slog.Logger
	// OnError gets the errors that no call returns: a worker's lost connections and refusals, and a producer's dropped messages.
	// It is called from one goroutine at a time. Errors are left out while it is far behind, and a panic in it is logged.
	OnError func(error)
}

func parseAddresses(url string) ([]string, error) {
	url = cmp.Or(url, os.Getenv("HQUEUE_CONNECT"), defaultAddress)
	if strings.HasPrefix(url, "zk://") {
		return nil, errorf("this SDK does not use ZooKeeper: name the brokers, as hqueue://HOST:PORT[,HOST:PORT]")
	}
	var addresses []string
	for part := range strings.SplitSeq(url, ",") {
		address := strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(part), "hqueue://"), "/")
		host, port, err := net.SplitHostPort(address)
		number, portErr := strconv.ParseUint(port, 10, 16)
		if err != nil || portErr != nil || number == 0 || host == "" || strings.ContainsAny(host, "/@ ") {
			return nil, errorf("invalid broker address %q: expected hqueue://HOST:PORT[,HOST:PORT]", part)
		}
		addresses = append(addresses, address)
	}
	return addresses, nil
}
