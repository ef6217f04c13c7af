package modes

import (
	"context"

	"github.com/tripod-cluster/tripod/dataplane"
)

// None is the mode for a CNI that implements Services itself. It writes no rules, and those of the other modes are
// removed as in any change of mode. It is not in All.
const None = "none"

// noopBackend is the backend of mode None.
type noopBackend struct{}

func (noopBackend) Name() string                                       { return None }
func (noopBackend) Update(context.Context, []*dataplane.Service) error { return nil }
func (noopBackend) Delete(context.Context, []dataplane.ID) error       { return nil }
func (noopBackend) Sync(context.Context, []*dataplane.Service) error   { return nil }
func (noopBackend) Cleanup(context.Context) error                      { return nil }
func (noopBackend) Close() error                                       { return nil }
