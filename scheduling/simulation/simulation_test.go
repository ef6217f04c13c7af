package simulation

import (
	"fmt"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	v1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
	"github.com/tripod-cluster/tripod/scheduling/profile"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

// twoNodes returns the nodes a and b, with four CPUs each.
func twoNodes(objects *schedtest.Objects, pods ...*v1.Pod) State {
	return State{Nodes: []*v1.Node{schedtest.Node("a", "4", "8Gi"), schedtest.Node("b", "4", "8Gi")}, Pods: pods, Objects: objects}
}

func replica(name, cpu, node string, with ...func(*v1.Pod)) *v1.Pod {
	return schedtest.Pod(name, cpu, "", append(with, schedtest.On(node), schedtest.OwnedBy("set"))...)
}

// expectDrain drains node a twice with a Revert in between, so every case also checks that Revert is complete.
func expectDrain(t *testing.T, state State, want string) {
	t.Helper()
	s := New(state)
	for round := range 2 {
		before := s.Checkpoint()
		var moves []string
		for _, move := range s.Drain("a") {
			moves = append(moves, fmt.Sprintf("%s:%s%s", move.Pod.Name, move.Node, move.Reason))
		}
		if got := strings.Join(moves, " "); got != want {
			t.Errorf("round %d: got %q, want %q", round, got, want)
		}
		s.Revert(before)
	}
	if held := state.Objects.Held(); len(held.Volumes)+len(held.Claims)+len(held.Allocations) > 0 {
		t.Errorf("got the real reservations %+v, want none", held)
	}
}

func TestDrain_PlacesReplacements(t *testing.T) {
	app := map[string]string{"app": "x"}
	labelled, selector := schedtest.Labels(app), &metav1.LabelSelector{MatchLabels: app}
	terms := []v1.PodAffinityTerm{{LabelSelector: selector, TopologyKey: v1.LabelHostname}}
	apart := func(p *v1.Pod) {
		p.Spec.Affinity = &v1.Affinity{PodAntiAffinity: &v1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: terms}}
	}
	together := func(p *v1.Pod) {
		p.Spec.Affinity = &v1.Affinity{PodAffinity: &v1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: terms}}
	}
	spread := func(policy v1.NodeInclusionPolicy) func(*v1.Pod) {
		return func(p *v1.Pod) {
			p.Spec.TopologySpreadConstraints = []v1.TopologySpreadConstraint{{
				MaxSkew: 1, TopologyKey: v1.LabelHostname, WhenUnsatisfiable: v1.DoNotSchedule, LabelSelector: selector, NodeTaintsPolicy: &policy,
			}}
		}
	}
	otherScheduler := func(p *v1.Pod) { p.Spec.SchedulerName = "other" }
	toleratesAll := func(p *v1.Pod) { p.Spec.Tolerations = []v1.Toleration{{Operator: v1.TolerationOpExists}} }
	nominated := func(p *v1.Pod) { p.Status.NominatedNodeName = "b" }
	finished := func(p *v1.Pod) { p.Status.Phase = v1.PodSucceeded }
	for name, c := range map[string]struct {
		pods []*v1.Pod
		want string
	}{
		"room is used up":            {[]*v1.Pod{replica("p", "2", "a"), replica("q", "2", "a"), replica("r", "1", "b")}, "p:b q:NoRoom"},
		"room is nominated":          {[]*v1.Pod{replica("p", "2", "a"), replica("r", "3", "", nominated)}, "p:NoRoom"},
		"finished pods take no room": {[]*v1.Pod{replica("p", "2", "a"), replica("r", "3", "b", finished)}, "p:b"},
		"anti-affinity":              {[]*v1.Pod{replica("p", "", "a", apart), replica("r", "", "b", labelled)}, "p:Affinity"},
		"affinity to a later pod":    {[]*v1.Pod{replica("p", "", "a", together), replica("q", "", "a", labelled)}, "p:b q:b"},
		"the node stays a domain":    {[]*v1.Pod{replica("p", "", "a", labelled, spread(v1.NodeInclusionPolicyIgnore)), replica("r", "", "b", labelled)}, "p:TopologySpread"},
		"spreading honors taints":    {[]*v1.Pod{replica("p", "", "a", labelled, spread(v1.NodeInclusionPolicyHonor)), replica("r", "", "b", labelled)}, "p:b"},
		"no controller":              {[]*v1.Pod{schedtest.Pod("p", "", "", schedtest.On("a"))}, "p:NoController"},
		"another scheduler":          {[]*v1.Pod{replica("p", "", "a", otherScheduler)}, "p:OtherScheduler"},
		"the pod would return":       {[]*v1.Pod{replica("p", "2", "a", toleratesAll), replica("r", "3", "b")}, "p:ToleratesTaints"},
	} {
		t.Run(name, func(t *testing.T) { expectDrain(t, twoNodes(&schedtest.Objects{}, c.pods...), c.want) })
	}
}

func TestDrain_TemplateWithNodeName(t *testing.T) {
	state := twoNodes(&schedtest.Objects{}, replica("p", "", "a"))
	set := &appsv1.ReplicaSet{}
	set.Spec.Template.Spec.NodeName = "a"
	state.ControllerOf = func(*v1.Pod) metav1.Object { return set }
	expectDrain(t, state, "p:Pinned")
}

func TestDrain_FollowsTheRulesOfControllers(t *testing.T) {
	job := func(backoffLimit int32, action batchv1.PodFailurePolicyAction) *batchv1.Job {
		conditions := []batchv1.PodFailurePolicyOnPodConditionsPattern{{Type: v1.DisruptionTarget, Status: v1.ConditionTrue}}
		policy := &batchv1.PodFailurePolicy{Rules: []batchv1.PodFailurePolicyRule{{Action: action, OnPodConditions: conditions}}}
		return &batchv1.Job{Spec: batchv1.JobSpec{BackoffLimit: &backoffLimit, PodFailurePolicy: policy}}
	}
	parallel := &appsv1.StatefulSet{Spec: appsv1.StatefulSetSpec{PodManagementPolicy: appsv1.ParallelPodManagement}}
	for controller, outcome := range map[metav1.Object]string{
		job(2, "Count"): "b", job(1, "Count"): "JobFails", job(0, "Ignore"): "b", job(6, "FailJob"): "JobFails",
		parallel: "b", &appsv1.StatefulSet{}: "OrderedStart", // p-0 is not ready.
	} {
		controller.SetUID("set")
		state := twoNodes(&schedtest.Objects{}, replica("p-0", "", "b"), replica("p-1", "", "a"), replica("p-2", "", "a"))
		state.ControllerOf = func(*v1.Pod) metav1.Object { return controller }
		expectDrain(t, state, "p-1:"+outcome+" p-2:"+outcome)
	}
}

func TestDrain_UsesTheConfiguredProfile(t *testing.T) {
	state := twoNodes(&schedtest.Objects{}, replica("p", "4", "a"), replica("r", "4", "b"))
	var err error
	state.Profiles, err = profile.Load([]byte(`{apiVersion: kubescheduler.config.k8s.io/v1, kind: KubeSchedulerConfiguration,
  profiles: [{plugins: {filter: {disabled: [{name: NodeResourcesFit}]}}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	expectDrain(t, state, "p:b")
}

func newVolume(name string, nodes ...string) *v1.PersistentVolume {
	return &v1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: name}, Status: v1.PersistentVolumeStatus{Phase: v1.VolumeAvailable},
		Spec: v1.PersistentVolumeSpec{
			StorageClassName: "local", AccessModes: []v1.PersistentVolumeAccessMode{v1.ReadWriteOncePod},
			NodeAffinity: &v1.VolumeNodeAffinity{Required: &v1.NodeSelector{NodeSelectorTerms: []v1.NodeSelectorTerm{{
				MatchExpressions: []v1.NodeSelectorRequirement{{Key: v1.LabelHostname, Operator: v1.NodeSelectorOpIn, Values: nodes}},
			}}}},
		},
	}
}

func TestDrain_Volumes(t *testing.T) {
	objects := &schedtest.Objects{
		PVs:    []*v1.PersistentVolume{newVolume("local", "a"), newVolume("shared", "a", "b"), newVolume("p-data", "a"), newVolume("q-data", "a")},
		Claims: map[string]*v1.PersistentVolumeClaim{},
		Classes: map[string]*storagev1.StorageClass{"local": {
			ObjectMeta: metav1.ObjectMeta{Name: "local"}, VolumeBindingMode: new(storagev1.VolumeBindingWaitForFirstConsumer),
		}},
	}
	for _, pv := range objects.PVs {
		pv.Spec.ClaimRef, pv.Status.Phase = &v1.ObjectReference{Namespace: "default", Name: pv.Name}, v1.VolumeBound
		objects.Claims["default/"+pv.Name] = &v1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: pv.Name, Annotations: map[string]string{volume.AnnBindCompleted: "yes"}},
			Spec:       v1.PersistentVolumeClaimSpec{VolumeName: pv.Name, StorageClassName: new("local"), AccessModes: pv.Spec.AccessModes},
		}
	}
	objects.PVs = append(objects.PVs, newVolume("free", "b"))
	with := func(source v1.VolumeSource) func(*v1.Pod) {
		return func(p *v1.Pod) { p.Spec.Volumes = []v1.Volume{{Name: "data", VolumeSource: source}} }
	}
	for claim, want := range map[string]string{"local": "p:LocalVolume", "shared": "p:b"} {
		source := v1.VolumeSource{PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}
		expectDrain(t, twoNodes(objects, replica("p", "", "a", with(source))), want)
	}
	// Each replacement needs a new ephemeral volume, and only one is free.
	ephemeral := with(v1.VolumeSource{Ephemeral: &v1.EphemeralVolumeSource{}})
	expectDrain(t, twoNodes(objects, replica("p", "", "a", ephemeral), replica("q", "", "a", ephemeral)), "p:b q:VolumeUnavailable")
}

// deviceObjects has one free device on node b, and a claim on node a for each entry of usersByClaim.
func deviceObjects(usersByClaim map[string][]string) *schedtest.Objects {
	objects := &schedtest.Objects{
		Devices: map[string]*resourcev1.DeviceClass{"gpu": {ObjectMeta: metav1.ObjectMeta{Name: "gpu"}}},
		Slices: []*resourcev1.ResourceSlice{{Spec: resourcev1.ResourceSliceSpec{
			Driver: "gpu.example.com", NodeName: new("b"), Pool: resourcev1.ResourcePool{Name: "b", ResourceSliceCount: 1}, Devices: []resourcev1.Device{{Name: "0"}},
		}}},
	}
	for name, users := range usersByClaim {
		claim := &resourcev1.ResourceClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID(name)}}
		claim.Spec.Devices.Requests = []resourcev1.DeviceRequest{{Name: "gpu", Exactly: &resourcev1.ExactDeviceRequest{
			DeviceClassName: "gpu", AllocationMode: resourcev1.DeviceAllocationModeExactCount, Count: 1,
		}}}
		claim.Status.Allocation = &resourcev1.AllocationResult{NodeSelector: newVolume("", "a").Spec.NodeAffinity.Required}
		for _, user := range users {
			claim.Status.ReservedFor = append(claim.Status.ReservedFor, resourcev1.ResourceClaimConsumerReference{UID: types.UID("uid-" + user)})
		}
		objects.DeviceClaims = append(objects.DeviceClaims, claim)
	}
	return objects
}

func TestDrain_Devices(t *testing.T) {
	fromTemplate := func(p *v1.Pod) {
		p.Spec.ResourceClaims = []v1.PodResourceClaim{{Name: "gpu", ResourceClaimTemplateName: new("template")}}
		p.Status.ResourceClaimStatuses = []v1.PodResourceClaimStatus{{Name: "gpu", ResourceClaimName: new(p.Name)}}
	}
	shared := func(p *v1.Pod) {
		p.Spec.ResourceClaims = []v1.PodResourceClaim{{Name: "gpu", ResourceClaimName: new("shared")}}
	}
	objects := deviceObjects(map[string][]string{"p": {"p"}, "q": {"q"}, "shared": {"p", "q"}})
	expectDrain(t, twoNodes(objects, replica("p", "", "a", fromTemplate), replica("q", "", "a", fromTemplate)), "p:b q:NoDevice")
	expectDrain(t, twoNodes(objects, replica("p", "", "a", shared), replica("q", "", "a", shared)), "p:b q:b")
	// The claim stays allocated on node a while q keeps its reservation.
	expectDrain(t, twoNodes(objects, replica("p", "", "a", shared)), "p:NoDevice")
}

func TestStartNode_CountsEachMatchingDaemonSetOnce(t *testing.T) {
	matching := &appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Name: "matching", UID: "matching"}}
	matching.Spec.Template.Spec.Containers = []v1.Container{{Resources: v1.ResourceRequirements{Limits: v1.ResourceList{v1.ResourceCPU: resource.MustParse("1")}}}}
	present, elsewhere := matching.DeepCopy(), matching.DeepCopy()
	present.Name, present.UID = "present", "set"
	elsewhere.Name, elsewhere.UID, elsewhere.Spec.Template.Spec.NodeSelector = "elsewhere", "elsewhere", map[string]string{"gpu": "yes"}
	off := schedtest.Node("a", "4", "8Gi")
	for _, key := range []string{v1.TaintNodeUnreachable, autoscaling.SuspendedTaint, autoscaling.DrainingTaint, "startup-taint.cluster-autoscaler.kubernetes.io/x"} {
		off.Spec.Taints = append(off.Spec.Taints, v1.Taint{Key: key, Effect: v1.TaintEffectNoSchedule})
	}
	s := New(State{Nodes: []*v1.Node{off}, Pods: []*v1.Pod{replica("daemon", "1", "a")}, DaemonSets: []*appsv1.DaemonSet{matching, present, elsewhere}, Objects: &schedtest.Objects{}})
	before := s.Checkpoint()
	s.StartNode(off)
	if first, second := s.PlaceOn(replica("p", "2", ""), "a"), s.PlaceOn(replica("q", "1", ""), "a"); first.Node != "a" || second.Node != "" {
		t.Errorf("got %+v and %+v, want room for exactly two CPUs", first, second)
	}
	s.Revert(before)
	if got := s.PlaceOn(replica("p", "1", ""), "a"); got.Reason != NoNode || len(s.PodsOn("a")) != 1 {
		t.Errorf("got %+v and %d pods after Revert, want the tainted node with one pod", got, len(s.PodsOn("a")))
	}
}

func TestDrain_CountsNodeResourcesOfDevices(t *testing.T) {
	slice := &resourcev1.ResourceSlice{Spec: resourcev1.ResourceSliceSpec{
		Driver: "cpu.example.com", Pool: resourcev1.ResourcePool{Name: "b", ResourceSliceCount: 1}, NodeName: new("b"),
	}}
	objects := &schedtest.Objects{Slices: []*resourcev1.ResourceSlice{slice}, Devices: map[string]*resourcev1.DeviceClass{"cpu": {}}}
	var pods []*v1.Pod
	for _, name := range []string{"one", "two"} {
		slice.Spec.Devices = append(slice.Spec.Devices, resourcev1.Device{Name: name, NodeAllocatableResources: map[v1.ResourceName]resourcev1.NodeAllocatableResource{
			"cpu": {Mapping: &resourcev1.NodeAllocatableMapping{DeviceMultiplier: new(resource.MustParse("2"))}},
		}})
		objects.DeviceClaims = append(objects.DeviceClaims, &resourcev1.ResourceClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID("claim-" + name)},
			Spec: resourcev1.ResourceClaimSpec{Devices: resourcev1.DeviceClaim{Requests: []resourcev1.DeviceRequest{{
				Name: "r", Exactly: &resourcev1.ExactDeviceRequest{DeviceClassName: "cpu", AllocationMode: resourcev1.DeviceAllocationModeExactCount, Count: 1},
			}}}},
		})
		pods = append(pods, replica(name, "1", "a", func(p *v1.Pod) {
			p.Spec.ResourceClaims = []v1.PodResourceClaim{{Name: "cpu", ResourceClaimName: &name}}
		}))
	}
	state := twoNodes(objects, pods...)
	expectDrain(t, state, "one:b two:b")
	state.Profiles = profile.Default().WithGates(plugin.Gates{NodeAllocatableResources: true})
	expectDrain(t, state, "one:b two:NoDevice")
}
