package transfer

import (
	"errors"
	"os/exec"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
)

// Error is a failure of the child process. It wraps sitebackup.ErrFull, restic.ErrDamaged or a sitebackup.TooSmallError if the
// child's error did.
type Error struct {
	Message string
	// HasNames means that Message can have the name of a volume's file. Causes then has what may be stored without encryption.
	HasNames bool
	Causes   []string

	Full, Damaged bool
	// Killed means that the child or restic ended by a signal, as when the node runs out of memory.
	Killed   bool
	TooSmall *sitebackup.Footprint
}

func newError(err error) *Error {
	e := &Error{Message: err.Error(), Full: errors.Is(err, sitebackup.ErrFull), Damaged: errors.Is(err, restic.ErrDamaged)}
	e.Causes, e.HasNames = restic.CausesWithoutNames(err)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		e.Killed = !exit.Exited()
	}
	if tooSmall, ok := errors.AsType[*sitebackup.TooSmallError](err); ok {
		e.TooSmall = &tooSmall.AtMost
	}
	return e
}

func (e *Error) Error() string { return e.Message }

func (e *Error) Unwrap() error {
	switch {
	case e.Full:
		return sitebackup.ErrFull
	case e.Damaged:
		return restic.ErrDamaged
	case e.TooSmall != nil:
		return &sitebackup.TooSmallError{Err: restic.ErrNoSpace, AtMost: *e.TooSmall}
	}
	return nil
}
