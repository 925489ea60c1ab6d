package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// The limits of sdk/protocol.md.
const (
	MaxRequestBytes = 16 << 20
	maxReplyBytes   = 32 << 20
)

// The envelope of a call and of its reply:
//
//	| length: 4 | 80 01 00 type | length: 4 | method | sequence id: 4 | struct |
const (
	headerCall      = 0x80010001
	headerReply     = 0x80010002
	headerException = 0x80010003

	replyResult = 0
	replyError  = 1

	exceptionMessage       = 1
	exceptionType          = 2
	exceptionUnknownMethod = 1
)

// ErrUnknownMethod is the answer of a broker that lacks the method.
var ErrUnknownMethod = errors.New("the broker does not know the method")

// A BrokerError is an HQueueError.
type BrokerError struct {
	Code    int
	Reason  int
	Message string
}

func (e *BrokerError) Error() string {
	return e.Message
}

func (d *decoder) brokerError() *BrokerError {
	var e BrokerError
	d.fields(func(id int) {
		switch id {
		case HQueueErrorCode:
			e.Code = d.i32()
		case HQueueErrorMessage:
			e.Message = d.string()
		case HQueueErrorReason:
			e.Reason = d.i32()
		}
	})
	return &e
}

// ReadFrame reads one frame into a new buffer, without its length.
func ReadFrame(reader io.Reader) ([]byte, error) {
	var length [4]byte
	if _, err := io.ReadFull(reader, length[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(length[:])
	if size > maxReplyBytes {
		return nil, fmt.Errorf("%w of %d bytes: check the port, and whether the broker needs TLS", ErrMalformed, size)
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(reader, frame)
	return frame, err
}

// AppendCall appends the frame of a call.
func AppendCall(buffer []byte, method string, sequence uint32, arguments Fields) []byte {
	const envelopeBytes = 4 + 4 + 4 + 1
	buffer = Fields(buffer).count(envelopeBytes + len(method) + len(arguments))
	buffer = binary.BigEndian.AppendUint32(buffer, headerCall)
	buffer = Fields(buffer).text(method)
	buffer = binary.BigEndian.AppendUint32(buffer, sequence)
	return append(append(buffer, arguments...), typeStop)
}

// A Reply is the undecoded result of a call that has succeeded.
type Reply struct {
	result *decoder
}

// ParseReply checks the envelope of a reply, and returns the error that it carries, if any.
func ParseReply(frame []byte, sequence uint32) (Reply, error) {
	d := newDecoder(frame)
	header := d.unsigned(4)
	d.take(d.count(0))
	d.require(d.unsigned(4) == uint64(sequence))
	if header == headerException {
		return Reply{}, d.exception()
	}
	d.require(header == headerReply)
	d.kind = byte(d.unsigned(1))
	if d.kind == typeStop {
		return Reply{d}, d.err()
	}
	field := d.unsigned(2)
	if field == replyError {
		if refusal := d.brokerError(); !d.failed {
			return Reply{}, refusal
		}
	}
	d.require(field == replyResult)
	return Reply{d}, d.err()
}

// SequenceOf returns the number of the call that a frame answers. [ParseReply] reports a malformed frame.
func SequenceOf(frame []byte) uint32 {
	d := newDecoder(frame)
	d.unsigned(4)
	d.take(d.count(0))
	return uint32(d.unsigned(4))
}

func (d *decoder) exception() error {
	var message string
	var kind int
	d.fields(func(id int) {
		switch id {
		case exceptionMessage:
			message = d.string()
		case exceptionType:
			kind = d.i32()
		}
	})
	switch {
	case d.failed:
		return ErrMalformed
	case kind == exceptionUnknownMethod:
		return ErrUnknownMethod
	default:
		// An error without a known code counts as FAILED.
		return &BrokerError{Message: message}
	}
}

func result[T any](reply Reply, read func(*decoder) T) (T, error) {
	value := read(reply.result)
	return value, reply.result.err()
}

func results[T any](reply Reply, read func(*decoder) T) ([]T, error) {
	values := list(reply.result, read)
	return values, reply.result.err()
}

// Void decodes the result of a method whose result is not needed.
func Void(Reply) (struct{}, error) { return struct{}{}, nil }

// Bool decodes a bool.
func Bool(reply Reply) (bool, error) { return result(reply, (*decoder).bool) }

// I32 decodes an i32.
func I32(reply Reply) (int, error) { return result(reply, (*decoder).i32) }

// String decodes a string.
func String(reply Reply) (string, error) { return result(reply, (*decoder).string) }

// Strings decodes a list of strings.
func Strings(reply Reply) ([]string, error) { return results(reply, (*decoder).string) }
