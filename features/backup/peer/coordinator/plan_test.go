package coordinator

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

func newPod(name string, claims ...string) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name)}, Spec: corev1.PodSpec{NodeName: "n1"}}
	for _, claim := range claims {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}})
	}
	return pod
}

func TestVolumes_Outcomes(t *testing.T) {
	optOut := map[string]string{sitebackup.ExcludeAnnotation: "true"}
	for name, c := range map[string]struct {
		want   sitebackup.Outcome
		change func(*inventory)
	}{
		"local":              {"", func(*inventory) {}},
		"PVC opts out":       {sitebackup.Excluded, func(in *inventory) { in.claims[0].Annotations = optOut }},
		"namespace opts out": {sitebackup.Excluded, func(in *inventory) { in.namespaces["shop"] = metav1.ObjectMeta{Labels: optOut} }},
		"Velero's label":     {sitebackup.Excluded, func(in *inventory) { in.claims[0].Labels = map[string]string{"velero.io/exclude-from-backup": "true"} }},
		"another PVC's PV":   {sitebackup.Unbound, func(in *inventory) { in.claims[0].UID = "other" }},
		"lost PV":            {sitebackup.Failed, func(in *inventory) { in.pvs, in.claims[0].Status.Phase = nil, corev1.ClaimLost }},
		"other driver":       {sitebackup.Unsupported, func(in *inventory) { in.pvs["data"].Spec.CSI = nil }},
		"removed node":       {sitebackup.Failed, func(in *inventory) { in.nodes = nil }},
		"node down": {sitebackup.Failed, func(in *inventory) {
			in.nodes["n1"].Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}}
		}},
		"unfinished restore": {sitebackup.Failed, func(in *inventory) { restoreclaim.SetSource(&in.claims[0], "token", "") }},
		"finished restore": {"", func(in *inventory) {
			restoreclaim.SetSource(&in.claims[0], "token", "")
			in.claims[0].Spec.VolumeName = "data"
		}},
		"inline NFS": {sitebackup.Unsupported, func(in *inventory) {
			pod := newPod("a")
			pod.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{NFS: &corev1.NFSVolumeSource{}}}}
			in.pods = []*podtable.Row{podtable.FromPod(pod)}
		}},
	} {
		in := newInventory("data")
		c.change(&in)
		wantEqual(t, name, in.volumes()[0].Outcome, c.want)
	}
}

func TestGroupOf_FollowsSharedVolumes(t *testing.T) {
	pods := []*corev1.Pod{newPod("p", "b", "c"), newPod("q", "a", "c"), newPod("ended", "a", "d"), newPod("foreign", "a", "d")}
	pods[0].Spec.Volumes = append(pods[0].Spec.Volumes, corev1.Volume{Name: "tmp", VolumeSource: corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{}}})
	pods[2].Status.Phase, pods[3].Namespace = corev1.PodSucceeded, "other"
	in := newInventory("a", "b", "c", "d", "p-tmp")
	in.pods = podtable.FromPods(pods)
	wantEqual(t, "jobs", describeFirstGroup(in), "PVC shop/a and shop/c and shop/b and shop/p-tmp on node n1 [q p]")
}

func describeFirstGroup(in inventory) string {
	volumes := in.volumes()
	var jobs []string
	for _, job := range in.groupOf(volumes[0], volumes).jobs() {
		jobs = append(jobs, fmt.Sprint(job, " ", job.podUIDs))
	}
	return strings.Join(jobs, ", ")
}

func TestVolumes_ListsInlineVolumesThatMayHoldData(t *testing.T) {
	hostPath := func(path string, kind corev1.HostPathType) corev1.VolumeSource {
		return corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: path, Type: &kind}}
	}
	for name, c := range map[string]struct {
		source         corev1.VolumeSource
		owner          string
		readOnly, want bool
	}{
		"database":          {source: hostPath("/var/lib/mysql", ""), want: true},
		"similar name":      {source: hostPath("/library", ""), want: true},
		"disk":              {source: hostPath("/dev/sdb", corev1.HostPathBlockDev), want: true},
		"DaemonSet's data":  {source: hostPath("/srv/data", ""), owner: "DaemonSet", want: true},
		"DaemonSet's state": {source: hostPath("/var/lib/agent", ""), owner: "DaemonSet"},
		"logs":              {source: hostPath("/var/log/", "")},
		"socket":            {source: hostPath("/srv/socket", corev1.HostPathSocket)},
		"read-only mount":   {source: hostPath("/srv/data", ""), readOnly: true},
		"CSI":               {source: corev1.VolumeSource{CSI: &corev1.CSIVolumeSource{}}, want: true},
		"read-only CSI":     {source: corev1.VolumeSource{CSI: &corev1.CSIVolumeSource{ReadOnly: new(true)}}},
	} {
		pod := newPod("a")
		pod.OwnerReferences = []metav1.OwnerReference{{Kind: c.owner, Controller: new(true)}}
		pod.Spec.Volumes = []corev1.Volume{{Name: "v", VolumeSource: c.source}}
		pod.Spec.Containers = []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{Name: "v", ReadOnly: c.readOnly}}}}
		wantEqual(t, name, len(inventory{pods: []*podtable.Row{podtable.FromPod(pod)}}.volumes()) == 1, c.want)
	}
}
