package daemon

import (
	"strconv"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

func TestMaySkipPeerCheck_AfterAWriteIfThePeerIsReadyOrTheClusterIsLarge(t *testing.T) {
	for _, c := range []struct {
		nodes       int
		sinceWrite  time.Duration
		notReadyFor time.Duration
		wantSkips   int
	}{
		{3, 0, time.Second, 0}, {250, 0, time.Second, 0}, {500, 0, time.Hour, 3}, {1000, 0, time.Hour, 9}, {6000, 0, time.Hour, 57},
		{3, 0, 0, 60}, {5000, 0, time.Second, 60}, {3, writeOverdueAfter, 0, 0}, {5000, writeOverdueAfter, 0, 0},
	} {
		n := &feature.Node{Peers: &peers.Set{}, Informers: informers.NewSharedInformerFactory(&fake.Clientset{}, 0)}
		policy := peerCheckPolicy{node: n, writes: &apiWriteTracker{}, jitter: 0.5, readyWithin: func(d time.Duration) bool { return c.notReadyFor <= d }}
		for i := range c.nodes {
			if err := n.Informers.Core().V1().Nodes().Informer().GetStore().Add(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: strconv.Itoa(i)}}); err != nil {
				t.Fatal(err)
			}
		}
		written := time.Now().Add(-c.sinceWrite)
		policy.writes.lastWrite.Store(&written)
		for skipped := range 60 {
			if got, want := policy.maySkip(skipped), skipped < c.wantSkips; got != want {
				t.Errorf("%+v, after %d skipped checks: got %v, want %v", c, skipped, got, want)
			}
		}
	}
}
