package cli

import (
	"errors"
)

// The exit codes of controld. noded gives 2 another meaning.
const (
	ExitFailed     = 1 // the command failed
	ExitDegraded   = 2 // the command ran, and found a problem
	ExitNotReady   = 3 // the peer runs, but does not serve
	ExitNotRunning = 4 // no daemon runs on this host
)

type exitError struct {
	error
	code int
}

// Exit returns an error with the message of err that ends the program with the given code.
func Exit(code int, err error) error { return exitError{err, code} }

// ExitCode returns the exit code for a command's error, which must not be nil.
func ExitCode(err error) int {
	if exit, ok := errors.AsType[exitError](err); ok {
		return exit.code
	}
	return ExitFailed
}
