package objects

import (
	"context"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestmemory"
)

// reserveList waits for the memory of a client's list. It refuses a list that is too large to be decoded as a whole.
func reserveList(ctx context.Context, versions []*version, isStreamed bool) error {
	if isLoopbackRequest(ctx) {
		return nil
	}
	total, largest := 0, 0
	for _, v := range versions {
		total, largest = total+v.stored.ValueLen(), max(largest, v.stored.ValueLen())
	}
	if isStreamed {
		return requestmemory.ReserveStreamedList(ctx, largest)
	}
	return requestmemory.ReserveWholeList(ctx, total)
}
