package noded

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func TestRevisionWatch_InformerAheadOfTheLease(t *testing.T) {
	var w revisionWatch
	if w.wentBack("100", "105", "") || w.wentBack("110", "1000000200") {
		t.Fatal("an informer that is ahead of the last write counts as a rollback")
	}
	if !w.wentBack("120", "1000000200") {
		t.Error("a write below what an informer had seen before does not count as a rollback")
	}
}

func TestFollowRevision_RestartsWhenTheRevisionGoesBack(t *testing.T) {
	cfg, err := config.Parse([]byte("stateDir: " + t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		factory := informers.NewSharedInformerFactory(fake.NewClientset(), 0)
		d := &daemon{cfg: cfg, load: func() (config.Config, error) { return cfg, nil }, log: slog.New(slog.DiscardHandler), nodes: factory, svcs: factory, renewals: make(chan string, 1)}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- d.followRevision(ctx) }()
		for _, revision := range []string{"100", "1000000100", "150"} {
			if len(ended) > 0 {
				t.Fatalf("ended with %v before revision %s", <-ended, revision)
			}
			d.leaseRenewed(revision)
			synctest.Wait()
		}
		cancel()
		if err := <-ended; !errors.Is(err, errRestart) {
			t.Errorf("got %v, want a restart", err)
		}
	})
}
