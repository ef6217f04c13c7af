package controllers

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	metadatafake "k8s.io/client-go/metadata/fake"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/internal/testsupport/podtabletest"
)

// runningWorkloads returns four workloads with one ready pod each. The Service, the PodDisruptionBudget and the PVC that
// are named "all" concern all of those pods. The pod "claims" lacks its ResourceClaim and the PVC of its ephemeral volume.
func runningWorkloads() []apiruntime.Object {
	all := map[string]string{"all": "true"}
	meta := func(name string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID(name)}
	}
	selector := &metav1.LabelSelector{MatchLabels: all}
	template := corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: all}, Spec: corev1.PodSpec{
		NodeName: "node", Containers: []corev1.Container{{Name: "app"}},
		Volumes: []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "all"}}}},
	}}
	pod := func(apiVersion, kind, owner, ip string) *corev1.Pod {
		p := &corev1.Pod{ObjectMeta: meta(owner + "-0"), Spec: template.Spec, Status: corev1.PodStatus{
			Phase: corev1.PodRunning, PodIP: ip, PodIPs: []corev1.PodIP{{IP: ip}}, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
		}}
		p.Labels, p.OwnerReferences = all, []metav1.OwnerReference{{APIVersion: apiVersion, Kind: kind, Name: owner, UID: types.UID(owner), Controller: new(true)}}
		return p
	}
	one := new(int32(1))
	return []apiruntime.Object{
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node"}, Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}},
		&appsv1.ReplicaSet{ObjectMeta: meta("web"), Spec: appsv1.ReplicaSetSpec{Replicas: one, Selector: selector, Template: template}},
		&appsv1.StatefulSet{ObjectMeta: meta("db"), Spec: appsv1.StatefulSetSpec{Replicas: one, Selector: selector, Template: template, UpdateStrategy: appsv1.StatefulSetUpdateStrategy{Type: "OnDelete"}}},
		&appsv1.DaemonSet{ObjectMeta: meta("agent"), Spec: appsv1.DaemonSetSpec{Selector: selector, Template: template, UpdateStrategy: appsv1.DaemonSetUpdateStrategy{Type: "OnDelete"}}},
		&batchv1.Job{ObjectMeta: meta("batch"), Spec: batchv1.JobSpec{Parallelism: one, BackoffLimit: one, Selector: selector, Template: template}},
		pod("apps/v1", "ReplicaSet", "web", "10.0.0.1"), pod("apps/v1", "StatefulSet", "db", "10.0.0.2"),
		pod("apps/v1", "DaemonSet", "agent", "10.0.0.3"), pod("batch/v1", "Job", "batch", "10.0.0.4"),
		&corev1.Service{ObjectMeta: meta("all"), Spec: corev1.ServiceSpec{Selector: all, ClusterIP: corev1.ClusterIPNone, IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol}}},
		&policyv1.PodDisruptionBudget{ObjectMeta: meta("all"), Spec: policyv1.PodDisruptionBudgetSpec{Selector: selector}},
		&corev1.PersistentVolumeClaim{ObjectMeta: meta("all")},
		&resourcev1.ResourceClaimTemplate{ObjectMeta: meta("gpu")},
		&corev1.Pod{ObjectMeta: meta("claims"), Status: corev1.PodStatus{Phase: corev1.PodRunning}, Spec: corev1.PodSpec{
			NodeName: "node", ResourceClaims: []corev1.PodResourceClaim{{Name: "gpu", ResourceClaimTemplateName: new("gpu")}},
			Volumes: []corev1.Volume{{Name: "scratch", VolumeSource: corev1.VolumeSource{
				Ephemeral: &corev1.EphemeralVolumeSource{VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{}},
			}}},
		}},
	}
}

// A new leader starts all controllers, and would take minutes if they decoded the pods of a large cluster.
func TestStart_DecodesNoRunningPod(t *testing.T) {
	var table podtabletest.Table
	c := runtimetest.New(t, runningWorkloads()...)
	table.Install(c.Informers)
	key, caPEM := newCA(t)
	manager, err := New(Config{
		Client: c.Clientset, Informers: c.Informers, Signer: key, CACert: caPEM, Recorder: c.Events, Log: slog.New(slog.DiscardHandler),
		Metadata: metadatafake.NewSimpleMetadataClient(metadatafake.NewTestScheme()), Discovery: c.Discovery(),
	})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- manager.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	runtimetest.Eventually(t, func() string {
		ctx, get := t.Context(), metav1.GetOptions{}
		web, webErr := c.AppsV1().ReplicaSets("default").Get(ctx, "web", get)
		db, dbErr := c.AppsV1().StatefulSets("default").Get(ctx, "db", get)
		agent, agentErr := c.AppsV1().DaemonSets("default").Get(ctx, "agent", get)
		job, jobErr := c.BatchV1().Jobs("default").Get(ctx, "batch", get)
		budget, budgetErr := c.PolicyV1().PodDisruptionBudgets("default").Get(ctx, "all", get)
		slices, slicesErr := c.DiscoveryV1().EndpointSlices("default").List(ctx, metav1.ListOptions{LabelSelector: "kubernetes.io/service-name=all"})
		if err := errors.Join(webErr, dbErr, agentErr, jobErr, budgetErr, slicesErr); err != nil || len(slices.Items) == 0 {
			return fmt.Sprintf("got the error %v, want the workloads and an EndpointSlice", err)
		}
		got := fmt.Sprint(web.Status.ReadyReplicas, db.Status.ReadyReplicas, agent.Status.NumberReady, job.Status.Active, budget.Status.CurrentHealthy, len(slices.Items[0].Endpoints))
		if want := "1 1 1 1 4 4"; got != want {
			return fmt.Sprintf("got the pod counts %s, want %s", got, want)
		}
		_, pvcErr := c.CoreV1().PersistentVolumeClaims("default").Get(ctx, "claims-scratch", get)
		claims, claimsErr := c.ResourceV1().ResourceClaims("default").List(ctx, metav1.ListOptions{})
		if err := errors.Join(pvcErr, claimsErr); err != nil || len(claims.Items) == 0 {
			return fmt.Sprintf("got the error %v, want the ephemeral volume's PVC and a ResourceClaim", err)
		}
		return runtimetest.Unhealthy(manager.Health())
	})
	if got := table.Decoded.Load(); got != 0 {
		t.Errorf("decoded %d pods, want 0", got)
	}
}
