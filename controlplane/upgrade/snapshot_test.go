package upgrade

import (
	"context"
	"errors"
	"testing"
)

func TestAwaitSnapshot_ReturnsWhenTheTermEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := awaitSnapshot(ctx, func() (string, error) {
		cancel()
		<-t.Context().Done()
		return "", nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}
