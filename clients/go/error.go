package thalweg

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Error is a failure that a server reported, or one of the client. Get it with [errors.As].
type Error struct {
	// Code is a server's error code, such as UNKNOWN_TOPIC. The client's own codes are CONNECTION_FAILED, BUFFER_FULL,
	// HANDLER_FAILED, JOB_TIMED_OUT, TABLE_FULL, WAIT_TIMED_OUT and CLOSED.
	Code string
	// Message is the cause, for people.
	Message string
	// Retriable tells whether the same operation may succeed later. The client has already retried until its time limit.
	Retriable bool
	// MaybeWritten tells whether a write or a commit may have happened. Repeating it can then write records twice.
	MaybeWritten bool
	// EndOffset is the offset that the partition's next record gets. It is set with the code OFFSET_CONFLICT.
	EndOffset int64
	// MayFitLater tells with OFFSET_CONFLICT that the partition is too short, or that the records in the way belong to an
	// open transaction.
	MayFitLater bool
	cause       error
}

// Error returns the code and the message.
func (e *Error) Error() string { return e.Code + ": " + e.Message }

// Unwrap returns the error of a handler, the error of a context, or a server's gRPC status, if that was the cause.
func (e *Error) Unwrap() error { return e.cause }

// Permanent marks an error of a handler after which further attempts cannot succeed, for example because the record is
// malformed. It returns nil for nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanent{err}
}

type permanent struct{ error }

func (p permanent) Unwrap() error { return p.error }

// endedWithCause returns the error of a call whose context has ended while it waited for another call.
func (c *Client) endedWithCause(ctx context.Context) *Error {
	err := &Error{Code: "CLOSED", Message: "the context has ended: " + ctx.Err().Error(), cause: ctx.Err()}
	if last := c.lastFailure.Load(); last != nil {
		err.Message += "; the last failure: " + last.Error()
	}
	return err
}

// invalid returns the error of a message that the client refuses.
func invalid(format string, values ...any) *Error {
	return &Error{Code: "INVALID_REQUEST", Message: fmt.Sprintf(format, values...)}
}

// copy returns an error that the caller may change.
func (e *Error) copy() *Error { return new(*e) }

// is tells whether there is an error, and it has one of the codes.
func (e *Error) is(codes ...string) bool { return e != nil && slices.Contains(codes, e.Code) }

// isAddressFault tells whether another address may serve the call.
func (e *Error) isAddressFault() bool { return e.is("CONNECTION_FAILED", "SHUTTING_DOWN") }

// orNil avoids an interface that holds a nil pointer.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

// fromStatus converts a failed call. A status without a code of Thalweg comes from the network or from a proxy.
func fromStatus(err error, trailers metadata.MD, address string) *Error {
	s := status.Convert(err)
	trailer := func(name string) string { return strings.Join(trailers.Get("thalweg-"+name), "") }
	if trailer("other-cluster") == "true" {
		return &Error{Code: "CONNECTION_FAILED", Message: address + " belongs to another cluster; if yours was replaced, restart the client", Retriable: true}
	}
	if code := trailer("error-code"); code != "" {
		// Only OFFSET_CONFLICT has an end offset.
		endOffset, _ := strconv.ParseInt(trailer("end-offset"), 10, 64)
		return &Error{
			Code: code, Message: s.Message(), Retriable: trailer("retriable") == "true", MaybeWritten: trailer("maybe-written") == "true",
			EndOffset: endOffset, MayFitLater: trailer("may-fit-later") == "true", cause: err,
		}
	}
	message := fmt.Sprintf("%s: %s: %s", address, s.Code(), s.Message())
	return &Error{Code: "CONNECTION_FAILED", Message: message, Retriable: true, MaybeWritten: true}
}

// fromField converts an error that is a field of an answer. It returns nil for nil.
func fromField(err *pb.Error) *Error {
	if err == nil {
		return nil
	}
	code := strings.TrimPrefix(err.Code.String(), "ERROR_CODE_")
	return &Error{Code: code, Message: err.Message, Retriable: err.Retriable, EndOffset: err.GetEndOffset(), MayFitLater: err.MayFitLater}
}
