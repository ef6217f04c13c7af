package peer

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/kubernetes"
)

func TestExpireExemptions_WaitsForTheAPIOfAStartingLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := expireExemptions(ctx, func() (kubernetes.Interface, error) { return nil, errors.New("not ready yet") })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the task to run until its context ends", err)
		}
	})
}
