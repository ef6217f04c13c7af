package cephapi

import (
	"context"
)

type deletionCheckKey struct{}

// WithDeletionCheck returns a context with which the deletion of a volume or a snapshot calls check immediately before the step that
// cannot be undone, and keeps the data if that returns an error.
//
// The steps before it can take long, and the deletion may be withdrawn meanwhile.
func WithDeletionCheck(ctx context.Context, check func(context.Context) error) context.Context {
	return context.WithValue(ctx, deletionCheckKey{}, check)
}

// CheckDeletion calls the check of WithDeletionCheck, if ctx has one.
func CheckDeletion(ctx context.Context) error {
	check, found := ctx.Value(deletionCheckKey{}).(func(context.Context) error)
	if !found {
		return nil
	}
	return check(ctx)
}
