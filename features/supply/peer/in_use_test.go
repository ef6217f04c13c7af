package peer

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/features/supply"
)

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
	needs := supply.Needs{}
	if err := addWorkloadImages(t.Context(), kube, nil, needs); err != nil {
		t.Fatal(err)
	}
	for _, image := range []string{"scaled-to-zero", "operand", "old-replicaset", "old-revision", "yearly", "pod-template"} {
		if needs["shop.test/"+image+":1"] == "" {
			t.Errorf("got %v, want shop.test/%s:1 among them", needs, image)
		}
	}
}
