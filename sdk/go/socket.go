package hqueue

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	connectTimeout = 5 * time.Second
	// readBufferBytes lets one system call fetch hundreds of small replies.
	readBufferBytes = 64 << 10
	// writePieceBytes takes under 3 s even at 1 Mbit/s.
	writePieceBytes = 256 << 10
	// lastLook is how long a reader that has timed out looks for bytes that arrived while this process was frozen.
	lastLook = 100 * time.Millisecond
)

// A socket is an authenticated connection to one broker, for one call at a time.
type socket struct {
	address string
	// raw is closed instead of conn, whose Close can wait for a frozen broker.
	raw    net.Conn
	conn   net.Conn
	reader *bufio.Reader
	// maxSilence, unless zero, fails a read after so long without a byte.
	maxSilence time.Duration
	// hasMoved is set when bytes arrive, or a long write makes progress.
	hasMoved atomic.Bool
}

func (c *credentials) dial(ctx context.Context, address string) (s *socket, err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	settings, tokens := c.current()
	for _, token := range tokens {
		if s, err = dialWithToken(ctx, address, settings, token); err == nil {
			c.noteAccepted(token)
		}
		if CodeOf(err) != CodeUnauthenticated {
			break
		}
	}
	return s, err
}

func dialWithToken(ctx context.Context, address string, settings *tls.Config, token string) (*socket, error) {
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, callError(address, err, false)
	}
	s := &socket{address: address, raw: raw, conn: raw}
	s.reader = bufio.NewReaderSize(s, readBufferBytes)
	if settings != nil {
		err = s.startTLS(ctx, settings)
	}
	if err == nil && token != "" {
		_, err = s.call(ctx, "authenticate", wire.Fields{}.String(wire.AuthenticateArgsToken, token))
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *socket) startTLS(ctx context.Context, settings *tls.Config) error {
	if settings.ServerName == "" {
		// The address has been dialed, so it is valid.
		settings.ServerName, _, _ = net.SplitHostPort(s.address)
	}
	secured := tls.Client(s.raw, settings)
	if err := secured.HandshakeContext(ctx); err != nil {
		return callError(s.address, err, false)
	}
	s.conn = secured
	return nil
}

// Read implements io.Reader.
func (s *socket) Read(buffer []byte) (int, error) {
	defer s.hasMoved.Store(true)
	if s.maxSilence == 0 {
		return s.conn.Read(buffer)
	}
	count, err := s.readWithin(buffer, s.maxSilence)
	if count == 0 && errors.Is(err, os.ErrDeadlineExceeded) {
		return s.readWithin(buffer, lastLook)
	}
	return count, err
}

func (s *socket) readWithin(buffer []byte, limit time.Duration) (int, error) {
	if err := s.conn.SetReadDeadline(time.Now().Add(limit)); err != nil {
		return 0, err
	}
	return s.conn.Read(buffer)
}

// write does not count a short write as movement, because the kernel accepts that even on a dead connection.
func (s *socket) write(data []byte) error {
	for ; len(data) > writePieceBytes; data = data[writePieceBytes:] {
		if _, err := s.conn.Write(data[:writePieceBytes]); err != nil {
			return err
		}
		s.hasMoved.Store(true)
	}
	_, err := s.conn.Write(data)
	return err
}

// call closes the socket if the context ends. It is for calls that change no message, so its errors never have MaybeStored.
func (s *socket) call(ctx context.Context, method string, arguments wire.Fields) (wire.Reply, error) {
	stop := context.AfterFunc(ctx, s.close)
	reply, err := s.exchange(method, arguments)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		failure := callError(s.address, err, false)
		failure.MaybeStored = false
		return reply, failure
	}
	return reply, nil
}

func (s *socket) exchange(method string, arguments wire.Fields) (wire.Reply, error) {
	if _, err := s.conn.Write(wire.AppendCall(nil, method, 0, arguments)); err != nil {
		return wire.Reply{}, err
	}
	frame, err := wire.ReadFrame(s.reader)
	if err != nil {
		return wire.Reply{}, err
	}
	return wire.ParseReply(frame, 0)
}

func (s *socket) close() {
	// Nothing can be done about a failure, and closing twice is harmless.
	_ = s.raw.Close()
}

// A caller makes one try of a call.
type caller interface {
	call(ctx context.Context, method string, arguments wire.Fields) (wire.Reply, error)
}

// invoke makes one try of a call, and decodes its result.
func invoke[T any](ctx context.Context, via caller, method string, arguments wire.Fields, decode func(wire.Reply) (T, error)) (result T, err error) {
	reply, err := via.call(ctx, method, arguments)
	if err != nil {
		return result, err
	}
	if result, err = decode(reply); err != nil {
		return result, badReply(method)
	}
	return result, nil
}

func badReply(method string) *Error {
	failure := errorf("%s: %w", method, wire.ErrMalformed)
	failure.MaybeStored = true
	return failure
}

func identify(ctx context.Context, via caller, queue string) (wire.Identity, error) {
	return invoke(ctx, via, "identify", wire.Fields{}.String(wire.IdentifyArgsQueueName, queue), wire.DecodeIdentity)
}
