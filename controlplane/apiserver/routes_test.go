package apiserver_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

// podStarter sends the requests that start a replica of one workload.
type podStarter struct {
	api       typedcorev1.CoreV1Interface
	namespace string
	replica   *corev1.Pod
}

func newPodStarter(t testing.TB) podStarter {
	api := kubernetes.NewForConfigOrDie(start(t).server.LoopbackConfig()).CoreV1()
	ns, err := api.Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "pod-start-"}}, metav1.CreateOptions{})
	_, accountErr := api.ServiceAccounts(ns.Name).Create(t.Context(), &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "default"}}, metav1.CreateOptions{})
	if err := errors.Join(err, accountErr); err != nil {
		t.Fatal(err)
	}
	template := testpods.NewWorkload(0).Template()
	template.GenerateName = "replica-"
	return podStarter{api, ns.Name, &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}}
}

func (s podStarter) start(t testing.TB) *corev1.Pod {
	ctx, pods := t.Context(), s.api.Pods(s.namespace)
	pod, createErr := pods.Create(ctx, s.replica, metav1.CreateOptions{})
	bindErr := pods.Bind(ctx, &corev1.Binding{ObjectMeta: metav1.ObjectMeta{Name: pod.Name}, Target: corev1.ObjectReference{Name: testpods.NodeName(0)}}, metav1.CreateOptions{})
	_, tokenErr := s.api.ServiceAccounts(s.namespace).CreateToken(ctx, "default", &authenticationv1.TokenRequest{
		Spec: authenticationv1.TokenRequestSpec{BoundObjectRef: &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name}},
	}, metav1.CreateOptions{})
	patch, encodeErr := json.Marshal(map[string]corev1.PodStatus{"status": testpods.RunningStatus(pod, testpods.NodeIP(0), testpods.PodIP(0, 0), time.Now())})
	pod, patchErr := pods.Patch(ctx, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	if err := errors.Join(createErr, bindErr, tokenErr, encodeErr, patchErr); err != nil {
		t.Fatal(err)
	}
	return pod
}

// BenchmarkPodStart measures the API server without the network and Raft.
func BenchmarkPodStart(b *testing.B) {
	starter := newPodStarter(b)
	starter.start(b)
	b.ReportAllocs()
	for b.Loop() {
		starter.start(b)
	}
}

// A parameter in the content type selects upstream's route.
func TestPodPatch_MatchesUpstreamRoute(t *testing.T) {
	pod, api := newPodStarter(t).start(t), start(t).admin(t).CoreV1().RESTClient()
	times := regexp.MustCompile(`"time":"[^"]*"`)
	for _, c := range []struct {
		subresource string
		patchType   types.PatchType
		patch, want string
	}{
		{"status", types.StrategicMergePatchType, `{"status":{"conditions":[{"type":"Ready","status":"False","reason":"Down"}]}}`, "f:reason"},
		{"status", types.StrategicMergePatchType, `{"spec":{"hostname":"ignored"},"status":{"typo":1}}`, "unknown field"},
		{"status", types.MergePatchType, `{"metadata":{"labels":{"added":""}},"status":{"conditions":null}}`, "f:added"},
		{"status", types.MergePatchType, `{"metadata":{"resourceVersion":"1"}}`, "Conflict"},
		{"status", types.JSONPatchType, `[{"op":"replace","path":"/status/podIP","value":"x"}]`, "Invalid"},
		{"status", types.MergePatchType, strings.Repeat(" ", 3<<20) + "{}", "RequestEntityTooLarge"},
		{"", types.MergePatchType, `{"spec":{"activeDeadlineSeconds":5}}`, "f:activeDeadlineSeconds"},
		{"", types.ApplyYAMLPatchType, `{"apiVersion":"v1","kind":"Pod","metadata":{"labels":{"added":""}}}`, `"Apply"`},
	} {
		send := func(patchType types.PatchType) string {
			result := api.Patch(patchType).AbsPath("/api/v1/namespaces", pod.Namespace, "pods", pod.Name, c.subresource).
				Param("dryRun", "All").Param("fieldManager", "zz-last").Body([]byte(c.patch)).Do(t.Context())
			body, err := result.Raw()
			return fmt.Sprint(times.ReplaceAllString(string(body), ""), result.Warnings(), err)
		}
		if got, want := send(c.patchType), send(c.patchType+"; charset=utf-8"); got != want || !strings.Contains(got, c.want) {
			t.Errorf("%.100s:\n got %s\nwant %s\nwith %s", c.patch, got, want, c.want)
		}
	}
}
