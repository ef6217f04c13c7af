package disks

import (
	"errors"
	"fmt"
)

// Code classifies an error. Its values are the names of gRPC status codes.
type Code string

// The codes that callers act on. All other errors are Internal.
const (
	InvalidArgument    Code = "InvalidArgument"
	NotFound           Code = "NotFound"
	AlreadyExists      Code = "AlreadyExists"      // exists with different properties
	ResourceExhausted  Code = "ResourceExhausted"  // not enough space
	FailedPrecondition Code = "FailedPrecondition" // fails until something on the host changes
	Aborted            Code = "Aborted"            // an operation is in progress; retry
	OutOfRange         Code = "OutOfRange"         // unsupported size
	Unimplemented      Code = "Unimplemented"
	Unavailable        Code = "Unavailable"
	Internal           Code = "Internal"
)

// Error is the response to a failed request.
type Error struct {
	Code    Code   `json:"code"`
	Message string `json:"message"`
	err     error
}

// Errorf returns an error with the given code, formatted as by fmt.Errorf.
func Errorf(c Code, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	return &Error{Code: c, Message: err.Error(), err: err}
}

func (e *Error) Error() string { return e.Message }

func (e *Error) Unwrap() error { return e.err }

// CodeOf returns the code of the first Error in err's chain, or Internal if there is none.
func CodeOf(err error) Code {
	var e *Error
	if errors.As(err, &e) {
		return e.Code
	}
	return Internal
}
