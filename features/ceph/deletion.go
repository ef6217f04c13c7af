package ceph

import "context"

type deletionCheckKey struct{}

// WithDeletionCheck returns a context with which Delete and DeleteSnapshot call check immediately before the step that
// cannot be undone, and keep the data if that returns an error.
//
// The steps before it can take long, and the deletion may be withdrawn meanwhile.
func WithDeletionCheck(ctx context.Context, check func(context.Context) error) context.Context {
	return context.WithValue(ctx, deletionCheckKey{}, check)
}

func checkDeletion(ctx context.Context) error {
	check, found := ctx.Value(deletionCheckKey{}).(func(context.Context) error)
	if !found {
		return nil
	}
	return check(ctx)
}
