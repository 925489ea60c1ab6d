// Puts messages over TLS. Usage: tls_producer HOST:PORT QUEUE TOPIC VALUE...
// Reads HQUEUE_TLS_CA and HQUEUE_TOKEN from the environment.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"

	"github.com/apache/thrift/lib/go/thrift"

	"hqueue-client/hqueue"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	address, queue, topic, values := os.Args[1], os.Args[2], os.Args[3], os.Args[4:]
	ca, err := os.ReadFile(os.Getenv("HQUEUE_TLS_CA"))
	check(err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	config.RootCAs.AppendCertsFromPEM(ca)
	transport := thrift.NewTBufferedTransport(thrift.NewTSSLSocketConf(address, &thrift.TConfiguration{TLSConfig: config}), 8192)
	check(transport.Open())
	defer transport.Close()
	client := hqueue.NewHQueueServiceClientFactory(transport, thrift.NewTBinaryProtocolFactoryConf(nil))
	check(client.Authenticate(context.Background(), os.Getenv("HQUEUE_TOKEN"))) // once per connection

	var messages []*hqueue.TMessage
	for _, value := range values {
		messages = append(messages, &hqueue.TMessage{Topic: []byte(topic), Value: []byte(value)})
	}
	check(client.PutMessages(context.Background(), []byte(queue), messages))
}
