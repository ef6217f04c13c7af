//go:build system

package memorylimit

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	namespace = "flood"
	refusal   = "short of memory"
	patience  = 5 * time.Minute
)

var enabled = os.Getenv("TRIPOD_MEMORY_LIMIT") != ""

func TestMain(m *testing.M) {
	if enabled {
		plane.Main(m, false)
	}
	m.Run()
}

// limitedPeer is a cluster of one peer. Nothing restarts it after an OOM kill, so every later step would fail.
type limitedPeer struct {
	*plane.Plane
	client *kubernetes.Clientset
}

func startLimitedPeer(t *testing.T) limitedPeer {
	if !enabled {
		t.Skip("run `make suite NAME=memory-limit`")
	}
	p := plane.Ours(t, 1)
	p.LimitMemory(t, 0, 1<<30)
	client := p.Client(t)
	p.Kubectl(t, "create", "namespace", namespace)
	plane.Await(t, "the ServiceAccount", func(ctx context.Context) error {
		_, err := client.CoreV1().ServiceAccounts(namespace).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
	return limitedPeer{p, client}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// padding returns text that the store cannot compress.
func padding(size int) string {
	data := make([]byte, size/2)
	_, _ = rand.Read(data) // It never fails.
	return hex.EncodeToString(data)
}

// flood calls create from several clients until it is refused. Each call must add at least 20 KiB.
func (p limitedPeer) flood(t *testing.T, create func(name string) error) {
	t.Helper()
	var clients errgroup.Group
	var count atomic.Int64
	for range 8 {
		clients.Go(func() (err error) {
			for err == nil && count.Add(1) < 50_000 {
				err = create("x" + padding(12))
			}
			return err
		})
	}
	err := clients.Wait()
	if !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), refusal) {
		t.Fatalf("got %v after %d requests, want a refusal for lack of memory", err, count.Load())
	}
	t.Logf("after %d requests, with %.0f MiB resident: %v", count.Load(), p.API(0).Memory(t), err)
}

func (p limitedPeer) warns(t *testing.T) bool {
	return slices.ContainsFunc(p.Status(t).Health, func(w health.Warning) bool {
		return w.Code == health.ObjectsRefused || w.Code == health.PeerMemoryLow
	})
}

func (p limitedPeer) expectRecovery(t *testing.T) {
	t.Helper()
	poll.Until(t, patience, "the warning has cleared", func() bool { return !p.warns(t) }, poll.Every(time.Second))
	p.Kubectl(t, "run", "afterwards", "--image=app")
}

func largePod(name string) *corev1.Pod {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{}, Annotations: map[string]string{"padding": padding(100 << 10)}},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app"}}},
	}
	for i := range 200 {
		pod.Labels[fmt.Sprint(name, "-", i)] = name
	}
	return pod
}

func TestFlood_PodsAreDeletedAfterARestart(t *testing.T) {
	p := startLimitedPeer(t)
	create := func(name string) error {
		_, err := p.client.CoreV1().Pods(namespace).Create(t.Context(), largePod(name), metav1.CreateOptions{})
		return err
	}
	must(t, create("first"))
	leases := p.client.CoordinationV1().Leases(namespace)
	lease, err := leases.Create(t.Context(), &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: "heartbeat"}}, metav1.CreateOptions{})
	must(t, err)
	p.flood(t, create)
	if !p.warns(t) {
		t.Error("got no warning about the memory in the status")
	}

	p.Restart(t, 0, func() {})
	p.flood(t, create)
	lease.Spec.RenewTime = new(metav1.NowMicro())
	_, err = leases.Update(t.Context(), lease, metav1.UpdateOptions{})
	must(t, err)
	p.Kubectl(t, "-n", namespace, "patch", "pod", "first", "--subresource=status", "-p", fmt.Sprintf(`{"status":{"message":%q}}`, padding(100)))
	p.Kubectl(t, "-n", namespace, "delete", "pods", "--all", "--wait=false")
	p.expectRecovery(t)
}

func TestFlood_MistypedReplicaCountIsScaledDown(t *testing.T) {
	p := startLimitedPeer(t)
	labels, deployments := map[string]string{"app": "typo"}, p.client.AppsV1().Deployments(namespace)
	_, err := deployments.Create(t.Context(), &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: "typo"},
		Spec: appsv1.DeploymentSpec{
			Replicas: new(int32(100_000)), Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels, Annotations: map[string]string{"padding": padding(100 << 10)}},
				Spec:       largePod("typo").Spec,
			},
		},
	}, metav1.CreateOptions{})
	must(t, err)
	poll.Until(t, patience, "the Deployment reports the refusal", func() bool {
		d, err := deployments.Get(t.Context(), "typo", metav1.GetOptions{})
		must(t, err)
		return slices.ContainsFunc(d.Status.Conditions, func(c appsv1.DeploymentCondition) bool { return strings.Contains(c.Message, refusal) })
	}, poll.Every(time.Second))
	p.Kubectl(t, "-n", namespace, "scale", "deployment", "typo", "--replicas=1")
	p.expectRecovery(t)
}

func TestFlood_NamespaceOfConfigMapsIsDeleted(t *testing.T) {
	p := startLimitedPeer(t)
	create := func(name string, finalizers ...string) error {
		_, err := p.client.CoreV1().ConfigMaps(namespace).Create(t.Context(), &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Name: name, Finalizers: finalizers}, Data: map[string]string{"padding": padding(900 << 10)},
		}, metav1.CreateOptions{})
		return err
	}
	must(t, create("held", "example.com/hold"))
	p.flood(t, func(name string) error { return create(name) })
	p.Kubectl(t, "-n", namespace, "delete", "configmap", "held", "--wait=false")
	p.Kubectl(t, "-n", namespace, "patch", "configmap", "held", "-p", `{"metadata":{"finalizers":null}}`)
	p.Kubectl(t, "delete", "namespace", namespace, "--timeout=3m")
	p.expectRecovery(t)
}

func (p limitedPeer) post(ctx context.Context, path, body string) error {
	return p.client.RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/json").Body([]byte(body)).Do(ctx).Error()
}

func (p limitedPeer) createCRD(ctx context.Context, name string, fields int) error {
	properties := make([]string, fields)
	for i := range properties {
		properties[i] = fmt.Sprintf(`"field%d":{"type":"string","description":%q}`, i, padding(500))
	}
	return p.post(ctx, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", fmt.Sprintf(`{
		"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"%[1]ss.example.com","labels":{"flood":""}},
		"spec":{"group":"example.com","scope":"Namespaced","names":{"plural":"%[1]ss","kind":"%[1]s"},
		"versions":[{"name":"v1","served":true,"storage":true,"schema":{"openAPIV3Schema":{"type":"object","properties":{%s}}}}]}}`,
		name, strings.Join(properties, ",")))
}

func TestFlood_CustomResourcesAreDeletedWithTheirCRD(t *testing.T) {
	p := startLimitedPeer(t)
	must(t, p.createCRD(t.Context(), "widget", 1))
	create := func(name string) error {
		return p.post(t.Context(), "/apis/example.com/v1/namespaces/"+namespace+"/widgets",
			fmt.Sprintf(`{"apiVersion":"example.com/v1","kind":"widget","metadata":{"name":%q},"field0":%q}`, name, padding(500<<10)))
	}
	plane.Await(t, "the CRD is served", func(context.Context) error { return create("first") })
	p.flood(t, create)
	p.Kubectl(t, "delete", "crd", "widgets.example.com", "--timeout=3m")
	p.expectRecovery(t)
}

func TestFlood_CRDsAreDeletedAfterARestart(t *testing.T) {
	p := startLimitedPeer(t)
	p.flood(t, func(name string) error { return p.createCRD(t.Context(), name, 1000) })
	p.Restart(t, 0, func() {})
	p.Kubectl(t, "delete", "crd", "-l", "flood", "--timeout=5m")
	p.expectRecovery(t)
}
