// Prints every message that a queue pushes. Usage: consumer [PORT]
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/apache/thrift/lib/go/thrift"

	"hqueue-client/hqueue"
)

type printer struct{}

// Calls for different partitions can arrive in parallel.
func handle(m *hqueue.TMessage) error {
	// Topic and Value are []byte; an empty one may be nil.
	_, err := fmt.Printf("%d\t%d:%d\t%s\t%s\n", m.GetPartitionID(), m.ID.Timestamp, m.ID.SequenceID, m.Topic, m.Value)
	return err
}

func (printer) ConsumeMessages(ctx context.Context, messages []*hqueue.TMessage) (int32, error) {
	for consumed, m := range messages {
		if err := handle(m); err != nil {
			if consumed == 0 {
				return -1, err // Never return 0 after a failure: it acknowledges the whole batch.
			}
			return int32(consumed), nil // The next call starts with the failed message.
		}
	}
	return 0, nil
}

func main() {
	port := "9500"
	if len(os.Args) > 1 {
		port = os.Args[1]
	}
	socket, err := thrift.NewTServerSocket("127.0.0.1:" + port)
	if err != nil {
		log.Fatal(err)
	}
	server := thrift.NewTSimpleServer4(
		hqueue.NewHQueueSubscriberServiceProcessor(printer{}),
		socket,
		thrift.NewTBufferedTransportFactory(8192),
		thrift.NewTBinaryProtocolFactoryConf(nil),
	)
	log.Fatal(server.Serve())
}
