package hollow

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

const (
	leaseSeconds    = 40
	leaseAPIVersion = "coordination.k8s.io/v1"
	leaseKeyPrefix  = "/registry/leases/kube-node-lease/"
)

// register creates the node's objects and starts its heartbeats.
func (n *node) register(ctx context.Context) error {
	began := metav1.NowMicro()
	body, err := n.client.callWithRetries(ctx, "nodes", write(http.MethodPost, nodesPath, "v1", n.object()))
	if hasStatus(err, http.StatusConflict) { // An attempt without an answer has succeeded.
		body, err = n.client.callWithRetries(ctx, "nodes", get(nodesPath+"/"+n.name))
	}
	if err != nil {
		return err
	}
	uid := types.UID(field(unwrap(body), objectMeta, metaUID))
	_, err = n.client.callWithRetries(ctx, "csinodes", write(http.MethodPost, csiNodesPath, "storage.k8s.io/v1", &storagev1.CSINode{ObjectMeta: n.dependentMeta(uid)}))
	if err != nil && !hasStatus(err, http.StatusConflict) {
		return err
	}
	h := n.newHeartbeat(uid, began)
	h.start(h.renew(ctx))
	return nil
}

// dependentMeta returns the metadata of an object that the Node with the given UID owns.
func (n *node) dependentMeta(uid types.UID) metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: n.name, OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: n.name, UID: uid}}}
}

func (n *node) newHeartbeat(uid types.UID, registered metav1.MicroTime) *heartbeat {
	n.heartbeat = &heartbeat{node: n, phase: time.Now().Add(-rand.N(n.behavior.leaseInterval)), lease: coordinationv1.Lease{ObjectMeta: n.dependentMeta(uid),
		Spec: coordinationv1.LeaseSpec{HolderIdentity: &n.name, RenewTime: &registered, LeaseDurationSeconds: new(int32(leaseSeconds))}}}
	return n.heartbeat
}

// heartbeat renews a node's Lease and status.
type heartbeat struct {
	node   *node
	lease  coordinationv1.Lease
	phase  time.Time // Renewals are due at multiples of the interval after it.
	failed bool      // The last renewal failed, so the resource version of lease may be outdated.
	// statusOutdated is true if the control plane may no longer consider the node ready.
	statusOutdated atomic.Bool
}

func (h *heartbeat) start(firstRenewal time.Duration) {
	c := h.node.cluster
	repeat(c.ctx, firstRenewal, func() time.Duration {
		if c.quiet.Load() && h.lease.UID != "" {
			return h.renewInStore(c.ctx)
		}
		return h.renew(c.ctx)
	})
	every(c.ctx, nodeStatusInterval, func() {
		if !c.quiet.Load() {
			h.reportStatus(c.ctx)
		}
	})
}

// renewInStore is renew for a quiet node. It reports the status only if the node's watch has shown it as not ready.
func (h *heartbeat) renewInStore(ctx context.Context) time.Duration {
	h.lease.ResourceVersion, h.lease.Spec.RenewTime = "", new(metav1.NowMicro())
	version, err := h.node.cluster.store.put(leaseKeyPrefix+h.node.name, leaseAPIVersion, &h.lease)
	if h.failed = err != nil; h.failed {
		h.node.cluster.recordError(fmt.Errorf("renew a Lease in the store: %w", err))
		return time.Second + rand.N(2*time.Second)
	}
	h.lease.ResourceVersion = version
	if h.statusOutdated.Swap(false) {
		h.reportStatus(ctx)
	}
	return h.untilNextRenewal()
}

// renew creates or updates the Lease, and returns the time until the next renewal.
func (h *heartbeat) renew(ctx context.Context) time.Duration {
	call := func(r request) error {
		body, err := h.node.client.call(ctx, "leases", r)
		if err != nil {
			return err
		}
		h.lease.Reset()
		return h.lease.Unmarshal(unwrap(body))
	}
	path := leasesPath + "/" + h.node.name
	if h.failed {
		if err := call(get(path)); err != nil && !hasStatus(err, http.StatusNotFound) {
			return time.Second
		}
	}
	mayBeMarked := h.failed || time.Since(h.lease.Spec.RenewTime.Time) > leaseSeconds*time.Second
	h.lease.Spec.RenewTime = new(metav1.NowMicro())
	renewal := h.lease
	if h.node.behavior.clearsLeaseFields && len(renewal.ManagedFields) > 0 {
		renewal.ManagedFields = []metav1.ManagedFieldsEntry{{}}
	}
	if h.failed = call(write(http.MethodPut, path, leaseAPIVersion, &renewal)) != nil; h.failed {
		return time.Second
	}
	if h.statusOutdated.Swap(false) || mayBeMarked && !h.confirmReady(ctx) {
		h.reportStatus(ctx)
	}
	return h.untilNextRenewal()
}

// untilNextRenewal keeps the renewals evenly spread after a stall, so that a short measurement sees their mean rate.
func (h *heartbeat) untilNextRenewal() time.Duration {
	interval := h.node.behavior.leaseInterval
	return interval - time.Since(h.phase)%interval
}

// confirmReady reports whether a read of the Node makes a status update unnecessary.
func (h *heartbeat) confirmReady(ctx context.Context) bool {
	if !h.node.behavior.readsNodeAfterFailure {
		return false
	}
	body, err := h.node.client.call(ctx, "nodes", get(nodesPath+"/"+h.node.name))
	return err == nil && hasCondition(unwrap(body), nodeConditionsField, "Ready")
}

func (h *heartbeat) reportStatus(ctx context.Context) {
	var conditions []object
	for _, c := range nodeConditions() {
		conditions = append(conditions, object{"type": c.Type, "status": c.Status, "lastHeartbeatTime": c.LastHeartbeatTime})
	}
	if _, err := h.node.client.call(ctx, "nodes/status", patchStatus(nodesPath+"/"+h.node.name, object{"conditions": conditions})); err != nil {
		h.statusOutdated.Store(true)
	}
}

// onNode receives the node's own Node object.
func (h *heartbeat) onNode(node []byte, _ bool) {
	if !hasCondition(node, nodeConditionsField, "Ready") {
		h.statusOutdated.Store(true)
	}
}

func nodeConditions() []corev1.NodeCondition {
	conditions := []corev1.NodeCondition{
		{Type: corev1.NodeMemoryPressure, Status: corev1.ConditionFalse, Reason: "KubeletHasSufficientMemory", Message: "the node has enough memory"},
		{Type: corev1.NodeDiskPressure, Status: corev1.ConditionFalse, Reason: "KubeletHasNoDiskPressure", Message: "the node has enough disk space"},
		{Type: corev1.NodePIDPressure, Status: corev1.ConditionFalse, Reason: "KubeletHasSufficientPID", Message: "the node has enough process IDs"},
		{Type: corev1.NodeReady, Status: corev1.ConditionTrue, Reason: "KubeletReady", Message: "the node is ready to run pods"},
	}
	for i := range conditions {
		conditions[i].LastHeartbeatTime, conditions[i].LastTransitionTime = metav1.Now(), metav1.Now()
	}
	return conditions
}

// object returns the Node of a server with 64 CPUs and 20 images. It brings its own pod CIDR, so that the addresses of
// generated pods are in it.
func (n *node) object() *corev1.Node {
	capacity := corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("64"), corev1.ResourceMemory: resource.MustParse("256Gi"),
		corev1.ResourcePods: resource.MustParse("110"), corev1.ResourceEphemeralStorage: resource.MustParse("900Gi"),
	}
	id := fmt.Sprintf("%x", sha256.Sum256([]byte(n.name)))
	o := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{
			Name: n.name,
			Labels: map[string]string{corev1.LabelHostname: n.name, corev1.LabelTopologyZone: fmt.Sprintf("zone-%d", n.index%3),
				corev1.LabelArchStable: "amd64", corev1.LabelOSStable: "linux", "beta.kubernetes.io/arch": "amd64", "beta.kubernetes.io/os": "linux"},
			Annotations: map[string]string{"volumes.kubernetes.io/controller-managed-attach-detach": "true", "tripod.dev/lost-after": "40s"},
		},
		Spec: corev1.NodeSpec{PodCIDR: testpods.PodCIDR(n.index), PodCIDRs: []string{testpods.PodCIDR(n.index)}},
		Status: corev1.NodeStatus{
			Capacity: capacity, Allocatable: capacity, Conditions: nodeConditions(),
			Addresses:       []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: testpods.NodeIP(n.index)}, {Type: corev1.NodeHostName, Address: n.name}},
			DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: 10250}},
			NodeInfo: corev1.NodeSystemInfo{MachineID: id[:32], SystemUUID: id[16:48], BootID: id[32:], KernelVersion: "6.1.0-37-amd64", OSImage: "Debian GNU/Linux 12 (bookworm)",
				ContainerRuntimeVersion: "containerd://1.7.24", KubeletVersion: "v1.37.0", Architecture: "amd64", OperatingSystem: "linux"},
		},
	}
	for i := range 20 {
		image := fmt.Sprintf("registry.example/shared/image-%d", (n.index+i*37)%1000)
		o.Status.Images = append(o.Status.Images, corev1.ContainerImage{Names: []string{fmt.Sprintf("%s@sha256:%x", image, sha256.Sum256([]byte(image))), image + ":1.0.0"}, SizeBytes: 80 << 20})
	}
	return o
}
