package modes

import (
	"context"

	"github.com/tripod-cluster/tripod/dataplane"
)

// None is the mode for a CNI that implements Services itself. It writes no rules, and those of the other modes are
// removed as in any change of mode. It is not in All.
const None = "none"

// noRules is the backend of mode None.
type noRules struct{}

func (noRules) Name() string                                       { return None }
func (noRules) Update(context.Context, []*dataplane.Service) error { return nil }
func (noRules) Delete(context.Context, []dataplane.ID) error       { return nil }
func (noRules) Sync(context.Context, []*dataplane.Service) error   { return nil }
func (noRules) Cleanup(context.Context) error                      { return nil }
func (noRules) Close() error                                       { return nil }
