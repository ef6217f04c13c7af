package apiserver_test

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/restoreclaim"
)

func TestRestoredClaim_AcceptsItsOriginalManifest(t *testing.T) {
	client, err := kubernetes.NewForConfig(start(t).as(t, "admin", "system:masters"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, claims := testContext(t), client.CoreV1().PersistentVolumeClaims(metav1.NamespaceDefault)
	create := func(name, token string) *corev1.PersistentVolumeClaim {
		claim := parsed[corev1.PersistentVolumeClaim](t, `spec: {storageClassName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}`)
		if claim.Name = name; token != "" {
			restoreclaim.SetSource(claim, token, "")
		}
		created, err := claims.Create(ctx, claim, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return created
	}
	patch := func(name, body string) (*corev1.PersistentVolumeClaim, error) {
		return claims.Patch(ctx, name, types.StrategicMergePatchType, []byte(body), metav1.PatchOptions{})
	}
	const manifest = `{"metadata": {"labels": {"applied": "yes"}}, "spec": {"volumeName": "old", "storageClassName": "",
		"selector": {"matchLabels": {"disk": "old"}}, "dataSource": {"apiGroup": null, "kind": "PersistentVolumeClaim", "name": "template"}}}`

	restored := create("restored", "token")
	for _, volume := range []string{"", restoreclaim.VolumeName(restored)} {
		if _, err := patch(restored.Name, `{"spec": {"volumeName": "`+volume+`"}}`); err != nil {
			t.Fatal(err)
		}
		got, err := patch(restored.Name, manifest)
		if err != nil {
			t.Fatalf("with the volume %q: got %v, want the manifest accepted", volume, err)
		}
		if got.Spec.VolumeName != volume || restoreclaim.Token(got) != "token" || got.Labels["applied"] != "yes" {
			t.Errorf("got %+v, want the label, the restore and the volume %q", got, volume)
		}
	}
	if _, err := patch(create("ordinary", "").Name, manifest); err == nil {
		t.Error("the immutable fields of an ordinary PVC were accepted")
	}
}
