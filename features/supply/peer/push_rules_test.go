package peer

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

func TestFindPrivilegedUser_ByPodsAndAdmittedTemplates(t *testing.T) {
	const image = "docker.io/library/agent:1"
	for name, tc := range map[string]struct {
		namespace, reference      string
		hostPID, isTemplate, want bool
	}{
		"privileged pod":            {namespace: "shop", reference: "agent:1", hostPID: true, want: true},
		"by a peer's address":       {namespace: "shop", reference: "192.0.2.10:6443/" + image, hostPID: true, want: true},
		"another tag":               {namespace: "shop", reference: "agent:2", hostPID: true},
		"ordinary pod":              {namespace: "drivers", reference: "agent:1"},
		"pod in kube-system":        {namespace: "kube-system", reference: "agent:1", want: true},
		"template that is admitted": {namespace: "drivers", reference: "agent:1", hostPID: true, isTemplate: true, want: true},
		"template that is rejected": {namespace: "shop", reference: "agent:1", hostPID: true, isTemplate: true},
		"template in kube-system":   {namespace: "kube-system", reference: "agent:1", isTemplate: true, want: true},
	} {
		kube := fake.NewSimpleClientset(
			&v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}, &v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "kube-system"}},
			&v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "drivers", Labels: map[string]string{podsecurity.EnforceLabel: podsecurity.Privileged}}},
		)
		meta := metav1.ObjectMeta{Namespace: tc.namespace, Name: "w"}
		spec := v1.PodSpec{HostPID: tc.hostPID, InitContainers: []v1.Container{{Name: "c", Image: tc.reference}}}
		var pods []*podtable.Row
		if !tc.isTemplate {
			pods = append(pods, podtable.FromPod(&v1.Pod{ObjectMeta: meta, Spec: spec}))
		} else if err := kube.Tracker().Add(&appsv1.DaemonSet{ObjectMeta: meta, Spec: appsv1.DaemonSetSpec{Template: v1.PodTemplateSpec{Spec: spec}}}); err != nil {
			t.Fatal(err)
		}
		if got, err := findPrivilegedUser(t.Context(), kube, pods, image); err != nil || (got != "") != tc.want {
			t.Errorf("%s: got %q, %v; want a user: %t", name, got, err, tc.want)
		}
	}
}
