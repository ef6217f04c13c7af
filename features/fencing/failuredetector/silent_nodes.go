package failuredetector

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// silentNodeCheckInterval is longer than the control plane needs by default to mark a dead node as not Ready.
	silentNodeCheckInterval = time.Minute
	// silentNodeReadsPerCluster bounds the reads of all nodes together in one interval.
	silentNodeReadsPerCluster = 6000
)

// checkSilentNodes passes to the failure detector the heartbeats of nodes that answer no pings but stay Ready, until ctx is
// cancelled. A firewall may be the cause, and the node feed does not send routine heartbeats.
func (d *Detector) checkSilentNodes(ctx context.Context) {
	nodes := d.node.Informers.Core().V1().Nodes()
	var selector silentNodeSelector
	for delay.Sleep(ctx, silentNodeCheckInterval) {
		ready := slices.DeleteFunc(d.Silent(), func(name string) bool {
			n, err := nodes.Lister().Get(name)
			return err != nil || lastReadyHeartbeat(n).IsZero()
		})
		for _, name := range selector.next(ready, len(nodes.Informer().GetStore().ListKeys())) {
			if n, err := d.node.Kube.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{ResourceVersion: "0"}); err == nil {
				d.reportHeartbeat(n)
			}
		}
	}
}

// reportHeartbeat tells the failure detector when a node last reported itself Ready.
func (d *Detector) reportHeartbeat(n *v1.Node) {
	if at := lastReadyHeartbeat(n); !at.IsZero() {
		d.Reported(n.Name, time.Now().Add(at.Sub(d.clusterTime()))) // converted to the local clock
	}
}

// silentNodeSelector chooses the Nodes to read in each interval.
type silentNodeSelector struct{ previous []string }

// next returns a random selection of the sorted names that were also passed to the previous call.
func (s *silentNodeSelector) next(names []string, clusterSize int) (selected []string) {
	for _, name := range names {
		if _, ok := slices.BinarySearch(s.previous, name); ok {
			selected = append(selected, name)
		}
	}
	s.previous = names
	rand.Shuffle(len(selected), func(i, j int) { selected[i], selected[j] = selected[j], selected[i] })
	return selected[:min(len(selected), max(1, silentNodeReadsPerCluster/max(1, clusterSize)))]
}
