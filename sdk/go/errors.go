package hqueue

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"

	"hqueue.invalid/sdk/go/internal/wire"
)

// A Code says why a broker refused a request. docs/errors.md describes each.
type Code int

// A code that a newer broker adds arrives as CodeFailed.
const (
	// CodeClient marks an error that no broker sent, such as a lost connection or an invalid argument.
	CodeClient Code = iota
	CodeInvalid
	CodeNotFound
	CodeExists
	CodeWrongState
	CodeTooLarge
	CodeOffline
	CodeNoSpace
	CodeBusy
	CodeFailed
	CodeUnauthenticated
	CodeForbidden
)

var codeNames = [...]string{
	"CLIENT", "INVALID", "NOT_FOUND", "EXISTS", "WRONG_STATE", "TOO_LARGE", "OFFLINE", "NO_SPACE", "BUSY", "FAILED", "UNAUTHENTICATED", "FORBIDDEN",
}

// String returns the code's name, such as NOT_FOUND.
func (c Code) String() string {
	if c < 0 || int(c) >= len(codeNames) {
		return strconv.Itoa(int(c))
	}
	return codeNames[c]
}

// A Reason marks a special case of a [Code], or is zero. Brokers may add values.
type Reason int

// docs/errors.md describes each reason.
const (
	ReasonNotOwner Reason = iota + 1
	ReasonNoSession
	ReasonEarlierFailed
	_
	ReasonNotStored
)

// Causes of an [Error], for [errors.Is].
var (
	// ErrClosed means that the client or the producer has been closed.
	ErrClosed = errors.New("already closed")
	// ErrBrokerTooOld means that the broker does not know a method that the operation needs.
	ErrBrokerTooOld = errors.New("the broker is too old for this operation; upgrade it")
	// ErrDamaged means that a scan has skipped messages that are damaged on the broker's disk.
	ErrDamaged = errors.New("skipped damaged messages")
)

// An Error describes a failed operation. If a context has ended the operation, the Error wraps that context's error.
type Error struct {
	Code   Code
	Reason Reason
	// Retryable means that the same operation can succeed later.
	Retryable bool
	// MaybeStored means that the operation may have taken effect, so that repeating a put could store it twice.
	MaybeStored bool

	cause error
}

// Error returns a description for people, whose wording may change.
func (e *Error) Error() string {
	switch {
	case e.cause == nil:
		return "hqueue: " + e.Code.String()
	case e.Code == CodeClient:
		return "hqueue: " + e.cause.Error()
	default:
		return fmt.Sprintf("hqueue: %v (%v)", e.cause, e.Code)
	}
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error {
	return e.cause
}

// CodeOf returns the code of the [Error] in err's chain, or CodeClient if there is none.
func CodeOf(err error) Code {
	var found *Error
	if errors.As(err, &found) {
		return found.Code
	}
	return CodeClient
}

// errorf returns a permanent error of the client.
func errorf(format string, arguments ...any) *Error {
	return &Error{cause: fmt.Errorf(format, arguments...)}
}

// asError returns err as an Error. Errors are shared between goroutines, so the result is a copy that the caller may change.
func asError(err error) *Error {
	var found *Error
	if errors.As(err, &found) {
		copied := *found
		return &copied
	}
	return &Error{cause: err}
}

// brokerError applies the table of errors in sdk/protocol.md.
func brokerError(refusal *wire.BrokerError) *Error {
	e := &Error{Code: Code(refusal.Code), Reason: Reason(refusal.Reason), cause: refusal}
	if e.Code < CodeInvalid || e.Code > CodeForbidden {
		e.Code = CodeFailed
	}
	switch e.Code {
	case CodeOffline:
		e.MaybeStored = e.Reason != ReasonNoSession && e.Reason != ReasonNotOwner
	case CodeBusy:
		e.MaybeStored = e.Reason != ReasonEarlierFailed
	case CodeFailed:
		e.MaybeStored = true
	case CodeNoSpace:
	default:
		return e
	}
	e.MaybeStored = e.MaybeStored && e.Reason != ReasonNotStored
	e.Retryable = true
	return e
}

// callError describes a failure of the connection to address, or an error in a reply. wasSent says whether a request may have arrived.
func callError(address string, err error, wasSent bool) *Error {
	var refusal *wire.BrokerError
	switch {
	case errors.As(err, &refusal):
		return brokerError(refusal)
	case errors.Is(err, wire.ErrUnknownMethod):
		return errorf("%s: %w", address, ErrBrokerTooOld)
	}
	e := errorf("%s: %w", address, err)
	e.Retryable = !isAboutCertificate(err) && !errors.Is(err, ErrClosed)
	e.MaybeStored = wasSent
	return e
}

func isAboutCertificate(err error) bool {
	var unverified *tls.CertificateVerificationError
	var network *net.OpError
	// crypto/tls has no exported type for an alert from a TCP peer, which is how a broker refuses a client certificate.
	return errors.As(err, &unverified) || (errors.As(err, &network) && network.Op == "remote error")
}

// isTransient reports whether the SDK retries the error by itself.
func (e *Error) isTransient() bool {
	return e.Retryable && e.Code != CodeNoSpace && e.Code != CodeFailed
}

// mayBeAboutPartitionCount reports whether a put to a partition that no longer exists can fail in this way.
func (e *Error) mayBeAboutPartitionCount() bool {
	return e.Code == CodeNotFound || e.Code == CodeInvalid
}

// isRefusal reports whether a worker cannot go on until its credentials or settings change. A missing or disabled queue is waited out.
func (e *Error) isRefusal() bool {
	return !e.Retryable && e.Code != CodeNotFound && e.Code != CodeWrongState
}
