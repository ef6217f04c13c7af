package autoscaler

import (
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/podtabletest"
)

func localVolumeOn(node string) *corev1.PersistentVolume {
	term := corev1.NodeSelectorTerm{MatchFields: []corev1.NodeSelectorRequirement{{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}}}
	return &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{
		PersistentVolumeSource: corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{}}, ClaimRef: &corev1.ObjectReference{},
		NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{term}}},
	}}
}

func emptyDir(medium corev1.StorageMedium) []corev1.Volume {
	return []corev1.Volume{{Name: "cache", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{Medium: medium}}}}
}

// blockers change a fixture whose host "a" has one small pod, so that the host must stay on. The keys are the reasons.
var blockers = map[string]func(*fixture, *host){
	"control-plane peer":   func(_ *fixture, h *host) { h.isPeer = true },
	"Ceph daemons":         func(_ *fixture, h *host) { h.runsCeph = true },
	"DRA devices":          func(_ *fixture, h *host) { h.hasDRADevices = true },
	"scale-down-disabled":  func(_ *fixture, h *host) { h.node.Annotations[scaleDownDisabledAnnotation] = "true" },
	"node is not Ready":    func(_ *fixture, h *host) { setReady(h.node, corev1.ConditionFalse) },
	"power control":        func(_ *fixture, h *host) { h.machine.Status.Problem = "wrong identity" },
	"upgrade":              func(f *fixture, _ *host) { f.upgrade.InProgress = true },
	"new CA":               func(f *fixture, _ *host) { f.caGeneration = 2 },
	"scale-down-enabled":   func(f *fixture, _ *host) { f.settings.scaleDownEnabled = false },
	"settings are invalid": func(f *fixture, _ *host) { _, f.settingsError = parseSettings(map[string]string{"typo": ""}) },
	"no longer exists":     func(f *fixture, _ *host) { f.ownerExists = func(*corev1.Pod) bool { return false } },
	"safe-to-evict=false":  func(f *fixture, _ *host) { f.pods[0].Annotations[safeToEvictAnnotation] = "false" },
	"on-completion":        func(f *fixture, _ *host) { f.pods[0].Annotations[safeToEvictAnnotation] = "on-completion" },
	"safe-to-evict=False":  func(f *fixture, _ *host) { f.pods[0].Annotations[safeToEvictAnnotation] = "False" },
	"no controller":        func(f *fixture, _ *host) { f.pods[0].OwnerReferences = nil },
	"custom controller":    func(f *fixture, _ *host) { f.pods[0].OwnerReferences[0].Kind = "Cluster" },
	"system pod":           func(f *fixture, _ *host) { f.pods[0].Namespace = metav1.NamespaceSystem },
	"local storage":        func(f *fixture, _ *host) { f.pods[0].Spec.Volumes = emptyDir("") },
	"PersistentVolume":     func(f *fixture, _ *host) { f.volumes = append(f.volumes, localVolumeOn("a")) },
	"NoRoom":               func(f *fixture, _ *host) { f.addPod("4", "").Status.NominatedNodeName = "fixed" },
	"too many nodes": func(f *fixture, _ *host) {
		for _, name := range []string{"w", "x", "y", "z"} {
			setReady(f.addHost(name, "1").node, corev1.ConditionUnknown)
		}
	},
	"announce 192.0.2.1": func(f *fixture, h *host) {
		f.fixed[0].Labels = map[string]string{corev1.LabelNodeExcludeBalancers: ""}
		f.announcers = announcerGroups([]*corev1.Node{f.fixed[0], h.node}, []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil)
	},
	"BGPPeer": func(f *fixture, h *host) {
		h.node.Labels = map[string]string{"rack": "1"}
		router := map[string]any{"spec": map[string]any{"nodeSelector": map[string]any{"matchLabels": map[string]any{"rack": "1"}}}}
		f.announcers = announcerGroups([]*corev1.Node{f.fixed[0], h.node}, nil, []unstructured.Unstructured{{Object: router}})
	},
}

func TestScaleDown_BlockersApplyBeforeAndDuringADrain(t *testing.T) {
	for reason, block := range blockers {
		t.Run(reason, func(t *testing.T) {
			f := newFixture(t)
			h := f.addHost("a", "4")
			f.addPod("1", "a")
			f.scanUntilDue()
			f.expect(h, autoscaling.Draining, "")
			block(f, h)
			for range 3 {
				f.scanAfter(10 * time.Minute)
				f.expect(h, autoscaling.On, reason)
				f.expectInService(h)
			}
		})
	}
}

func TestScaleDown_NeedsAnotherAnnouncerThatIsKnownToServe(t *testing.T) {
	for report, want := range map[string]autoscaling.Phase{
		``: autoscaling.On, `{"networks":["192.0.2.0/24"]}`: autoscaling.On, `{"networks":["192.0.2.0/24"],"serving":true}`: autoscaling.Draining,
	} {
		f := newFixture(t)
		h, other := f.addHost("a", "4"), f.fixed[0]
		f.addPod("1", "a")
		other.Annotations, other.Status.DeclaredFeatures, other.Status.NodeInfo.BootID = map[string]string{pool.NodeReportKey: report}, []string{pool.NodeReportFeature}, ""
		f.announcers = announcerGroups([]*corev1.Node{other, h.node}, []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil)
		f.scanUntilDue()
		f.expect(h, want, "")
	}
}

func TestScaleDown_DoesNotBegin(t *testing.T) {
	for reason, change := range map[string]func(*fixture, *host){
		"it is cordoned":             func(_ *fixture, h *host) { h.node.Spec.Unschedulable = true },
		"disruption budget all":      func(f *fixture, _ *host) { f.addBudget(0) },
		"several disruption budgets": func(f *fixture, _ *host) { f.addBudget(1); f.addBudget(1) },
		"more than 50% of its cpu":   func(f *fixture, _ *host) { f.addPod("1001m", "a").OwnerReferences[0].Kind = "DaemonSet" },
		"last scale-up":              func(f *fixture, _ *host) { f.last.timers.lastScaleUp = new(time.Second) },
	} {
		f := newFixture(t)
		h := f.addHost("a", "4")
		f.addPod("1", "a")
		change(f, h)
		f.scanUntilDue()
		f.expect(h, autoscaling.On, reason)
	}
}

func TestScaleDown_ExceptionsToTheRules(t *testing.T) {
	for name, change := range map[string]func(*fixture, *corev1.Pod){
		"exactly at the threshold": func(f *fixture, _ *corev1.Pod) { f.addPod("1", "a") },
		"safe bare pod": func(_ *fixture, pod *corev1.Pod) {
			pod.OwnerReferences, pod.Annotations[safeToEvictAnnotation] = nil, "true"
		},
		"finished bare pod": func(_ *fixture, pod *corev1.Pod) { pod.OwnerReferences, pod.Status.Phase = nil, corev1.PodFailed },
		"mirror pod": func(_ *fixture, pod *corev1.Pod) {
			pod.OwnerReferences, pod.Annotations[corev1.MirrorPodAnnotationKey] = nil, "hash"
		},
		"expendable pod":           func(f *fixture, _ *corev1.Pod) { f.addPod("4", "fixed").Spec.Priority = new(int32(-11)) },
		"old system pod":           func(f *fixture, pod *corev1.Pod) { pod.Namespace, f.now = metav1.NamespaceSystem, f.now.Add(time.Hour) },
		"system pod with a budget": func(f *fixture, pod *corev1.Pod) { pod.Namespace = metav1.NamespaceSystem; f.addBudget(1) },
		"emptyDir in memory":       func(_ *fixture, pod *corev1.Pod) { pod.Spec.Volumes = emptyDir(corev1.StorageMediumMemory) },
		"disposable emptyDir": func(_ *fixture, pod *corev1.Pod) {
			pod.Spec.Volumes, pod.Annotations[safeVolumesAnnotation] = emptyDir(""), "logs, cache"
		},
		"volume on another host": func(f *fixture, _ *corev1.Pod) { f.volumes = append(f.volumes, localVolumeOn("fixed")) },
		"idle GPU and busy CPU": func(f *fixture, _ *corev1.Pod) {
			f.addPod("2", "a")
			f.managed[0].node.Status.Allocatable["amd.com/gpu"] = resource.MustParse("1")
		},
		"most hosts are off": func(f *fixture, _ *corev1.Pod) {
			for _, name := range []string{"w", "x", "y", "z"} {
				f.addOffHost(name, "1")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			h := f.addHost("a", "4")
			change(f, f.addPod("1", "a"))
			f.scanUntilDue()
			f.expect(h, autoscaling.Draining, "")
		})
	}
}

func TestScaleDown_HostsShareRoomBudgetsAndTheDrainLimit(t *testing.T) {
	for reason, change := range map[string]func(*fixture){
		"switched off first":   func(*fixture) {},
		"disruption budget":    func(f *fixture) { f.addBudget(1) },
		"other unneeded hosts": func(f *fixture) { f.addPod("3", "fixed") },
	} {
		f := newFixture(t)
		first, second := f.addHost("a", "4"), f.addHost("b", "4")
		f.addPod("1", "a")
		f.addPod("1", "b")
		change(f)
		f.scanUntilDue()
		f.expect(first, autoscaling.Draining, "")
		f.expect(second, autoscaling.On, reason)
	}
}

// Every scan visits all hosts with low utilization, which can be most of the cluster.
func TestScaleDown_DecodesNoPodOfHostsThatItDoesNotSimulate(t *testing.T) {
	f := newFixture(t)
	h, pod := f.addHost("a", "4"), f.addPod("1", "a")
	f.addBudget(0)
	f.scanAfter(0)
	f.expect(h, autoscaling.On, "disruption budget")

	var table podtabletest.Table
	f.hosts[0].setRows([]*podtable.Row{table.Row(pod)})
	makePlan(f.observation, f.last.timers)
	if got := table.Decoded.Load(); got != 0 {
		t.Errorf("decoded %d pods, want 0", got)
	}
}
