package images

import (
	"context"
	"errors"
	"testing"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// runtimeFailingFirstRemoval is a runtime that cannot remove the first image that it is asked to remove.
type runtimeFailingFirstRemoval struct {
	*store
	failed bool
}

func (s *runtimeFailingFirstRemoval) RemoveImage(ctx context.Context, i *runtimeapi.ImageSpec) error {
	if !s.failed {
		s.failed = true
		return errors.New("damaged snapshot")
	}
	return s.store.RemoveImage(ctx, i)
}

func TestCollect_ContinuesAfterAFailedRemoval(t *testing.T) {
	svc := &runtimeFailingFirstRemoval{store: &store{have: map[string]bool{"a": true, "b": true, "c": true}}}
	c := Collector{Images: svc, usage: func(string) (uint64, uint64, error) { return 100, 99, nil }}
	if n, err := c.CollectAll(t.Context(), nil, nil); n != 2 || err == nil {
		t.Errorf("got %d removed images and the error %v, want 2 and an error", n, err)
	}
}
