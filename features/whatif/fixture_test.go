package whatif

import (
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/scheduling/schedtest"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// fixture starts with the nodes a and b, which have four CPUs each, and the peers a, b and c. Fencing is enabled.
type fixture struct {
	Cluster
	state       simulation.State
	objects     schedtest.Objects
	controllers map[string]metav1.Object
}

func newFixture() *fixture {
	f := &fixture{controllers: map[string]metav1.Object{}}
	f.NodeGracePeriod, f.Fencing = 40*time.Second, Fencing{Enabled: true, Fenceable: func(string) bool { return true }}
	for _, name := range []string{"a", "b", "c"} {
		f.Peers = append(f.Peers, Peer{Name: name, Address: "address-" + name, Voter: true, Up: true})
	}
	f.addNode("a")
	f.addNode("b")
	f.state.Objects = &f.objects
	f.state.ControllerOf = func(pod *v1.Pod) metav1.Object { return f.controllers[pod.Labels["app"]] }
	return f
}

func (f *fixture) addNode(name string) *v1.Node {
	node := schedtest.Node(name, "4", "8Gi")
	node.Status.Conditions = []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionTrue}}
	node.Status.Addresses = []v1.NodeAddress{{Address: "address-" + name}}
	f.state.Nodes = append(f.state.Nodes, node)
	return node
}

// add creates a workload and its Service, with a ready pod on each of the nodes. It returns the first pod.
func (f *fixture) add(kind, name, cpu string, nodes ...string) *v1.Pod {
	meta, labels := metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID(name)}, map[string]string{"app": name}
	f.state.Services = append(f.state.Services, &v1.Service{ObjectMeta: meta, Spec: v1.ServiceSpec{Selector: labels}})
	switch kind {
	case "Deployment":
		meta.OwnerReferences = []metav1.OwnerReference{{Kind: kind, Name: name, Controller: new(true)}}
		kind, f.controllers[name] = "ReplicaSet", &appsv1.ReplicaSet{ObjectMeta: meta}
	case "StatefulSet":
		f.controllers[name] = &appsv1.StatefulSet{ObjectMeta: meta}
	case "Job":
		f.controllers[name] = &batchv1.Job{ObjectMeta: meta, Spec: batchv1.JobSpec{BackoffLimit: new(int32(0))}}
	}
	for i, node := range nodes {
		pod := schedtest.Pod(fmt.Sprintf("%s-%d", name, i), cpu, "", schedtest.On(node), schedtest.Labels(labels))
		pod.OwnerReferences = []metav1.OwnerReference{{Kind: kind, Name: name, UID: meta.UID, Controller: new(true)}}
		pod.Status.Conditions = []v1.PodCondition{{Type: v1.PodReady, Status: v1.ConditionTrue}}
		pod.Spec.Tolerations = []v1.Toleration{{Key: v1.TaintNodeUnreachable, Operator: v1.TolerationOpExists, Effect: v1.TaintEffectNoExecute, TolerationSeconds: new(int64(300))}}
		f.state.Pods = append(f.state.Pods, pod)
	}
	return f.state.Pods[len(f.state.Pods)-len(nodes)]
}

// attachVolume gives a pod a volume that is available on the nodes.
func (f *fixture) attachVolume(pod *v1.Pod, mode v1.PersistentVolumeAccessMode, nodes ...string) {
	meta := metav1.ObjectMeta{Namespace: "default", Name: "data", Annotations: map[string]string{volume.AnnBindCompleted: "yes"}}
	modes := []v1.PersistentVolumeAccessMode{mode}
	term := v1.NodeSelectorTerm{MatchExpressions: []v1.NodeSelectorRequirement{{Key: v1.LabelHostname, Operator: v1.NodeSelectorOpIn, Values: nodes}}}
	f.objects.PVs = []*v1.PersistentVolume{{ObjectMeta: meta, Spec: v1.PersistentVolumeSpec{
		AccessModes: modes, NodeAffinity: &v1.VolumeNodeAffinity{Required: &v1.NodeSelector{NodeSelectorTerms: []v1.NodeSelectorTerm{term}}},
	}}}
	f.objects.Claims = map[string]*v1.PersistentVolumeClaim{"default/data": {ObjectMeta: meta, Spec: v1.PersistentVolumeClaimSpec{VolumeName: "data", AccessModes: modes}}}
	f.objects.Attached = []*storagev1.VolumeAttachment{{Spec: storagev1.VolumeAttachmentSpec{
		NodeName: pod.Spec.NodeName, Source: storagev1.VolumeAttachmentSource{PersistentVolumeName: new("data")},
	}}}
	pod.Spec.Volumes = []v1.Volume{{VolumeSource: v1.VolumeSource{PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}
}

func (f *fixture) cluster() Cluster {
	f.Simulation = simulation.New(f.state)
	return f.Cluster
}
