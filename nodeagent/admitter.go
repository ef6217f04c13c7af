package nodeagent

import (
	"context"
	"log/slog"
	"math"
	"sync"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/nodeagent/eviction"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// admitter allocates the node's resources to new pods and to in-place resizes.
type admitter struct {
	nodeName               string
	client                 kubernetes.Interface
	node                   *node.Manager
	workers                *podWorkers
	allocations            *allocations
	features               *featureChecker
	parts                  parts.List
	initialPodListReceived func() bool
	events                 *eventRecorder
	log                    *slog.Logger

	mu sync.Mutex // held from checking the free resources until they are allocated
}

// admitPod allocates resources to a pod that is new to this agent, or returns why the pod is rejected.
func (ad *admitter) admitPod(p *v1.Pod) *refusal {
	if p.DeletionTimestamp != nil || pods.Terminal(p) {
		return nil
	}
	ad.mu.Lock()
	defer ad.mu.Unlock()
	if ad.allocations.takeOver(p) {
		if !ad.allocations.judged(p.UID) {
			ad.features.warnNotEnforced(p, ad.features.checkPodFeaturesSupported(p))
		}
		return nil // A previous noded admitted the pod.
	}
	if r := ad.features.checkPodFeaturesSupported(p); r != nil {
		return r
	}
	if why := eviction.RejectReason(p, ad.node.ActivePressures()); why != "" {
		return &refusal{eviction.Reason, why}
	}
	r := admit(p, ad.workers.allocatedPodsExcept(p.UID), ad.nodeForAdmission())
	if r != nil && ad.refreshNode() {
		r = admit(p, ad.workers.allocatedPodsExcept(p.UID), ad.nodeForAdmission())
	}
	if r != nil && !ad.preempt(p) {
		return r
	}
	ad.allocations.grant(p)
	ad.features.warnNotEnforced(p, nil)
	return nil
}

// refreshNode fetches the current Node and reports whether it succeeded. A rejection is permanent, and the watch may
// not yet have delivered the labels, taints and resources that the scheduler saw.
func (ad *admitter) refreshNode() bool {
	ctx, cancel := context.WithTimeout(context.Background(), objectTimeout)
	defer cancel()
	n, err := ad.client.CoreV1().Nodes().Get(ctx, ad.nodeName, metav1.GetOptions{})
	if err != nil {
		ad.log.Warn("cannot fetch the Node; using the cached Node for pod admission", "node", ad.nodeName, "err", err)
		return false
	}
	ad.node.Told(n)
	return true
}

// nodeForAdmission returns the Node with the host's current allocatable resources.
func (ad *admitter) nodeForAdmission() *v1.Node {
	n := ad.node.Node().DeepCopy()
	for name, q := range ad.node.Allocatable() {
		if n.Status.Allocatable == nil {
			n.Status.Allocatable = v1.ResourceList{}
		}
		n.Status.Allocatable[name] = q
	}
	ad.exemptPluginResources(n.Status.Allocatable)
	return n
}

// exemptPluginResources makes the extended resources that parts supply unlimited for admission. A rejection is
// permanent, and the Node lists no devices while their plugin restarts, so a pod that was just bound should wait for
// the plugin instead.
func (ad *admitter) exemptPluginResources(allocatable v1.ResourceList) {
	for name := range allocatable {
		if ad.parts.Supplies(name) {
			allocatable[name] = *resource.NewQuantity(math.MaxInt64, resource.DecimalSI)
		}
	}
}
