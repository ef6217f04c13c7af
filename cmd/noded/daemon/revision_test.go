package daemon

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

func TestRevisionRollbackDetector_InformerAheadOfLease(t *testing.T) {
	var w revisionRollbackDetector
	if w.revisionDecreased("100", "105", "") || w.revisionDecreased("110", "1000000200") {
		t.Fatal("an informer that is ahead of the last write counts as a rollback")
	}
	if !w.revisionDecreased("120", "1000000200") {
		t.Error("a write below what an informer had seen before does not count as a rollback")
	}
}

func TestWatchRevisionRollback_RestartsOnDecrease(t *testing.T) {
	cfg, err := config.Parse([]byte("stateDir: " + t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		factory := informers.NewSharedInformerFactory(fake.NewClientset(), 0)
		d := revisionWatch{node: testNode(cfg), serviceInformers: factory, leaseResourceVersions: make(chan string, 1)}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- d.watchRevisionRollback(ctx) }()
		for _, revision := range []string{"100", "1000000100", "150"} {
			if len(ended) > 0 {
				t.Fatalf("ended with %v before revision %s", <-ended, revision)
			}
			d.onLeaseRenewed(revision)
			synctest.Wait()
		}
		cancel()
		if err := <-ended; !errors.Is(err, feature.ErrRestart) {
			t.Errorf("got %v, want a restart", err)
		}
	})
}
