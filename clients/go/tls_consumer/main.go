// Prints what brokers push over TLS, and rejects other callers. Usage: tls_consumer PORT CERT KEY
// Reads HQUEUE_TLS_CA from the environment.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"

	"github.com/apache/thrift/lib/go/thrift"

	"hqueue-client/hqueue"
)

type printer struct{}

func (printer) ConsumeMessages(ctx context.Context, messages []*hqueue.TMessage) (int32, error) {
	for consumed, m := range messages {
		_, err := fmt.Printf("%d\t%d:%d\t%s\t%s\n", m.GetPartitionID(), m.ID.Timestamp, m.ID.SequenceID, m.Topic, m.Value)
		if err != nil && consumed == 0 {
			return -1, err // Never return 0 after a failure: it acknowledges the whole batch.
		} else if err != nil {
			return int32(consumed), nil
		}
	}
	return 0, nil
}

func requireBroker(state tls.ConnectionState) error {
	if !slices.Contains(state.PeerCertificates[0].Subject.OrganizationalUnit, "hqueue-broker") {
		return errors.New("the caller is not a broker")
	}
	return nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	config := &tls.Config{
		Certificates:     []tls.Certificate{must(tls.LoadX509KeyPair(os.Args[2], os.Args[3]))},
		ClientAuth:       tls.RequireAndVerifyClientCert,
		ClientCAs:        x509.NewCertPool(),
		VerifyConnection: requireBroker,
		MinVersion:       tls.VersionTLS12,
	}
	config.ClientCAs.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("HQUEUE_TLS_CA"))))
	log.Fatal(thrift.NewTSimpleServer4(
		hqueue.NewHQueueSubscriberServiceProcessor(printer{}),
		must(thrift.NewTSSLServerSocket("127.0.0.1:"+os.Args[1], config)),
		thrift.NewTBufferedTransportFactory(8192),
		thrift.NewTBinaryProtocolFactoryConf(nil),
	).Serve())
}
