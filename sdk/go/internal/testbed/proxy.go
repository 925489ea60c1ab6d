package testbed

import (
	"bytes"
	"encoding/binary"
	"net"
	"sync"
	"testing"

	"hqueue.invalid/sdk/go/internal/wire"
)

// A Proxy stands in front of a plaintext broker, and can tamper with its frames.
type Proxy struct {
	Address string

	mutex sync.Mutex
	// tamper returns the frame to pass on, or nil to end the connection.
	tamper func(frame []byte) []byte
	// holds is the method whose next call is handed to held.
	holds string
	held  chan func()
}

// NewProxy starts a proxy that ends with the test.
func NewProxy(t testing.TB, target string) *Proxy {
	listener := Must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { _ = listener.Close() })
	p := &Proxy{Address: listener.Addr().String(), tamper: func(frame []byte) []byte { return frame }}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go p.serve(client, target)
		}
	}()
	return p
}

// Tamper sets the function that changes the broker's frames.
func (p *Proxy) Tamper(tamper func(frame []byte) []byte) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.tamper = tamper
}

// LoseReply ends the connection in place of the next reply to a method.
func (p *Proxy) LoseReply(method string) {
	isLost := false
	p.Tamper(func(frame []byte) []byte {
		if !isLost && bytes.Contains(frame, []byte(method)) {
			isLost = true
			return nil
		}
		return frame
	})
}

// Hold lets later calls pass the next call of a method, and yields the function that releases it. It ends a connection whose replies must be in order.
func (p *Proxy) Hold(method string) <-chan func() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.holds = method
	p.held = make(chan func(), 1)
	return p.held
}

func (p *Proxy) serve(client net.Conn, target string) {
	defer client.Close()
	broker, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer broker.Close()
	go func() {
		defer broker.Close()
		p.forwardCalls(client, broker)
	}()
	for {
		frame, err := wire.ReadFrame(broker)
		if err != nil {
			return
		}
		p.mutex.Lock()
		frame = p.tamper(frame)
		p.mutex.Unlock()
		if frame == nil {
			return
		}
		writeFrame(client, frame)
	}
}

func (p *Proxy) forwardCalls(client, broker net.Conn) {
	reorders := false
	for {
		frame, err := wire.ReadFrame(client)
		if err != nil {
			return
		}
		reorders = reorders || bytes.Contains(frame, []byte("reorderReplies"))
		p.mutex.Lock()
		isHeld := p.holds != "" && bytes.Contains(frame, []byte(p.holds))
		if isHeld {
			p.holds = ""
			p.held <- func() { writeFrame(broker, frame) }
		}
		p.mutex.Unlock()
		if !isHeld {
			writeFrame(broker, frame)
		} else if !reorders {
			return
		}
	}
}

func writeFrame(to net.Conn, frame []byte) {
	// A failed write is followed by a failed read.
	_, _ = to.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
}
