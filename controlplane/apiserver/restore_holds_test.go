package apiserver_test

import (
	"context"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/restorehold"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

func TestRestoreHold_GatesOnlyTheNewPodsThatItMatches(t *testing.T) {
	client, err := kubernetes.NewForConfig(start(t).as(t, "admin", "system:masters"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, namespace := testContext(t), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	hold := restorehold.Hold{Volumes: []string{"PVC data"}, Outdated: []string{"db:1"}, Newer: []string{"db:2"}}
	if err := restorehold.Set(namespace, []restorehold.Hold{hold}); err != nil {
		t.Fatal(err)
	}
	if _, err := client.CoreV1().Namespaces().Create(ctx, namespace, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := client.CoreV1().ServiceAccounts("shop").Create(ctx, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "default"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	create := func(image, fields string) (*corev1.Pod, error) {
		pod := parsed[corev1.Pod](t, `{metadata: {generateName: db-}, spec: {volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],
  containers: [{name: db, image: "`+image+`", volumeMounts: [{name: data, mountPath: /data}]}], `+fields+`}}`)
		return client.CoreV1().Pods("shop").Create(ctx, pod, metav1.CreateOptions{})
	}
	// The server's cache of namespaces follows the creation.
	err = delay.Poll(ctx, 20*time.Millisecond, func(context.Context) (bool, error) {
		pod, err := create("db:1", "")
		return err == nil && restorehold.IsGated(pod) && pod.Labels[restorehold.Gate] != "", err
	})
	if err != nil {
		t.Fatalf("got %v, want the outdated pod gated and labelled", err)
	}
	if pod, err := create("db:2", "schedulingGates: [{name: "+restorehold.Gate+"}]"); err != nil || restorehold.IsGated(pod) {
		t.Errorf("got %v, %v, want the newer pod without the gate", pod, err)
	}
	if _, err := create("db:1", "nodeName: n1"); err == nil || !strings.Contains(err.Error(), hold.ReleaseCommand("shop")) {
		t.Errorf("got %v, want a refusal of the pod with a nodeName that names the command", err)
	}
}
