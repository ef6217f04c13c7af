package noded

import (
	"strconv"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
)

func TestMaySkipPeerCheck_OnlyInLargeClustersAfterAWrite(t *testing.T) {
	for _, c := range []struct {
		nodes      int
		sinceWrite time.Duration
		wantSkips  int
	}{{3, 0, 0}, {250, 0, 0}, {500, 0, 3}, {1000, 0, 9}, {6000, 0, 57}, {5000, writeOverdueAfter, 0}} {
		d := &daemon{nodeInformers: informers.NewSharedInformerFactory(&fake.Clientset{}, 0)}
		for i := range c.nodes {
			if err := d.nodeInformers.Core().V1().Nodes().Informer().GetStore().Add(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: strconv.Itoa(i)}}); err != nil {
				t.Fatal(err)
			}
		}
		written := time.Now().Add(-c.sinceWrite)
		d.apiWrites.lastWrite.Store(&written)
		for skipped := range 60 {
			if got, want := d.maySkipPeerCheck(skipped), skipped < c.wantSkips; got != want {
				t.Errorf("%+v, after %d skipped checks: got %v, want %v", c, skipped, got, want)
			}
		}
	}
}
