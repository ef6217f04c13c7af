package peer

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/features/applications"
)

func applicationsIn(kube *fake.Clientset) func(context.Context) (map[string]*applications.Record, error) {
	return func(ctx context.Context) (map[string]*applications.Record, error) {
		return applications.List(ctx, kube.CoreV1())
	}
}

func TestArtifactsInUse_IncludesIdleWorkloads(t *testing.T) {
	meta := metav1.ObjectMeta{Namespace: "ns", Name: "x"}
	template := func(image string, env ...v1.EnvVar) v1.PodTemplateSpec {
		return v1.PodTemplateSpec{Spec: v1.PodSpec{Containers: []v1.Container{{Image: "shop.test/" + image, Env: env}}}}
	}
	kube := fake.NewClientset(
		&appsv1.Deployment{ObjectMeta: meta, Spec: appsv1.DeploymentSpec{Replicas: new(int32(0)), Template: template("scaled-to-zero:1", v1.EnvVar{Value: "shop.test/operand:1"})}},
		&appsv1.ReplicaSet{ObjectMeta: meta, Spec: appsv1.ReplicaSetSpec{Replicas: new(int32(0)), Template: template("old-replicaset:1")}},
		&appsv1.ControllerRevision{ObjectMeta: meta, Data: runtime.RawExtension{Raw: []byte(`{"spec":{"template":{"spec":{"containers":[{"image":"shop.test/old-revision:1"}]}}}}`)}},
		&batchv1.CronJob{ObjectMeta: meta, Spec: batchv1.CronJobSpec{JobTemplate: batchv1.JobTemplateSpec{Spec: batchv1.JobSpec{Template: template("yearly:1")}}}},
		&v1.PodTemplate{ObjectMeta: meta, Template: template("pod-template:1")},
	)
	needs, err := artifactsUsedByWorkloads(t.Context(), kube, nil, applicationsIn(kube))
	if err != nil {
		t.Fatal(err)
	}
	for _, image := range []string{"scaled-to-zero", "operand", "old-replicaset", "old-revision", "yearly", "pod-template"} {
		if needs["shop.test/"+image+":1"] == "" {
			t.Errorf("got %v, want shop.test/%s:1 among them", needs, image)
		}
	}
}

func TestArtifactsInUse_IncludesApplicationPackage(t *testing.T) {
	var manifests bytes.Buffer
	z := gzip.NewWriter(&manifests)
	_, err := z.Write(applications.WithVersion([]byte("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}"), "1.0"))
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	record := &v1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: "application-shop"}, Type: "tripod.dev/application",
		Data: map[string][]byte{"record": []byte(`{"stamp":"a"}`), "manifests": manifests.Bytes()}}
	needs, err := artifactsUsedByWorkloads(t.Context(), fake.NewClientset(), nil, applicationsIn(fake.NewClientset(record)))
	if got, want := needs["shop_1.0"], "application shop"; got != want || err != nil {
		t.Errorf("got %v and %v, want shop_1.0 to be needed by %s", needs, err, want)
	}
}
