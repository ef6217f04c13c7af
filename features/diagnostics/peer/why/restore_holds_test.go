package why

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/restorehold"
)

func TestExplainRestoreHolds_NamesTheCauseAndItsCommand(t *testing.T) {
	const export = "NFS export nas:/db"
	pod := func(name, image string) *corev1.Pod {
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}, Spec: corev1.PodSpec{
			Volumes:    []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{NFS: &corev1.NFSVolumeSource{Server: "nas", Path: "/db/"}}}},
			Containers: []corev1.Container{{Image: image, VolumeMounts: []corev1.VolumeMount{{Name: "data"}}}},
		}}
	}
	held, writer, namespace := pod("old", "db:1"), pod("new", "db:2"), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	held.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: restorehold.Gate}}
	writer.Labels, writer.Spec.NodeName = map[string]string{restorehold.StoppingLabel: "true"}, "n2"
	version := restorehold.Hold{Volumes: []string{export}, Outdated: []string{"db:1"}, Newer: []string{"db:2"}}
	if err := restorehold.Set(namespace, []restorehold.Hold{version, {Volumes: []string{export}}}); err != nil {
		t.Fatal(err)
	}
	client := fake.NewSimpleClientset(namespace, held, writer)
	for _, c := range []struct {
		name, wait              string
		isPod                   bool
		wantVersion, wantWriter bool
	}{
		{"old", "scheduling gate " + restorehold.Gate + " to be removed", true, true, true},
		{"db", "pod old to be released for scheduling: gates [{" + restorehold.Gate + "}]", false, true, true},
		{"db", "pod new to terminate: it is being deleted", false, false, true},
		{"web", "pod web-0 to be scheduled", false, false, false},
	} {
		waits, err := explainRestoreHolds(t.Context(), client, peer.Why{Namespace: "shop", Name: c.name, Waits: []peer.WhyWait{{For: c.wait}}}, c.isPod)
		got := fmt.Sprint(waits)
		if err != nil || strings.Contains(got, restorehold.Gate) || strings.Contains(got, version.ReleaseCommand("shop")) != c.wantVersion ||
			strings.Contains(got, "on node n2; if that host is powered off, run `kubectl -n shop delete pod new --force`") != c.wantWriter {
			t.Errorf("%+v: got %s, %v", c, got, err)
		}
	}
}
