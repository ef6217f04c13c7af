package apiserver_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	heaptuner "github.com/tripod-cluster/tripod/internal/heap"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

// upstreamRoute is a parameter of the content type, which selects upstream's route.
const upstreamRoute = "; charset=utf-8"

// counter stands in a body for a number that changes with each request.
const counter = "COUNTER"

// writtenKind has the JSON of an object, and of a strategic merge patch that changes its content.
type writtenKind struct {
	prefix, resource string
	object, change   string
}

func writtenKinds(t testing.TB) []writtenKind {
	encode := func(o runtime.Object) string {
		text, err := json.Marshal(o)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	workload := testpods.NewWorkload(4)
	template := workload.Template()
	template.Spec.Containers[0].Image += counter
	metadata := metav1.ObjectMeta{Name: "NAME", Labels: template.Labels, Annotations: map[string]string{"revision": counter}}
	texts, files := map[string]string{}, map[string][]byte{}
	for i := range 10 {
		texts[fmt.Sprint("key-", i)], files[fmt.Sprint("key-", i)] = strings.Repeat("setting: 1\n", 20), bytes.Repeat([]byte{byte(i)}, 1000)
	}
	rule := rbacv1.PolicyRule{Verbs: []string{"get", "list"}, APIGroups: []string{"apps"}, Resources: []string{"deployments", "replicasets"}}
	kind := func(apiVersion, kind string) metav1.TypeMeta {
		return metav1.TypeMeta{APIVersion: apiVersion, Kind: kind}
	}
	return []writtenKind{
		{"/apis/apps/v1", "deployments", encode(&appsv1.Deployment{
			TypeMeta: kind("apps/v1", "Deployment"), ObjectMeta: metadata,
			Spec: appsv1.DeploymentSpec{Selector: &metav1.LabelSelector{MatchLabels: workload.Selector()}, Template: template},
		}), `{"spec":{"template":{"spec":{"containers":[{"name":"exporter","image":"exporter:COUNTER"}]}}}}`},
		{"/api/v1", "configmaps", encode(&corev1.ConfigMap{TypeMeta: kind("v1", "ConfigMap"), ObjectMeta: metadata, Data: texts}), `{"data":{"key-1":"COUNTER"}}`},
		{"/api/v1", "secrets", encode(&corev1.Secret{TypeMeta: kind("v1", "Secret"), ObjectMeta: metadata, Data: files}), `{"stringData":{"key-1":"COUNTER"}}`},
		{"/api/v1", "services", encode(&corev1.Service{
			TypeMeta: kind("v1", "Service"), ObjectMeta: metadata,
			Spec: corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone, Selector: workload.Selector(), Ports: []corev1.ServicePort{{Name: "http", Port: 80}}},
		}), `{"spec":{"ports":[{"port":80,"name":"http-COUNTER"}]}}`},
		{"/apis/rbac.authorization.k8s.io/v1", "roles", encode(&rbacv1.Role{
			TypeMeta: kind("rbac.authorization.k8s.io/v1", "Role"), ObjectMeta: metadata, Rules: []rbacv1.PolicyRule{rule, rule, rule, rule},
		}), `{"rules":[{"verbs":["get"],"apiGroups":[""],"resources":["pods-COUNTER"]}]}`},
	}
}

type writeCase struct{ name, method, contentType, path, body string }

// writer sends JSON as an administrator, to the objects of one kind in a new namespace.
type writer struct {
	writtenKind
	client   *http.Client
	url      string
	requests int
}

func newWriter(t testing.TB, kind writtenKind) *writer {
	config := start(t).as(t, "admin", "system:masters")
	httpClient, err := rest.HTTPClientFor(config)
	if err != nil {
		t.Fatal(err)
	}
	namespace, err := client(t, config).CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "writes-"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return &writer{writtenKind: kind, client: httpClient, url: config.Host + path.Join(kind.prefix, "namespaces", namespace.Name, kind.resource)}
}

// send returns the status code, and writes the warnings and the response to out.
func (w *writer) send(t testing.TB, c writeCase, out io.Writer) int {
	body := strings.ReplaceAll(c.body, counter, fmt.Sprint(w.requests))
	req, err := http.NewRequestWithContext(t.Context(), c.method, w.url+c.path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", c.contentType)
	resp, err := w.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(out, io.MultiReader(strings.NewReader(strings.Join(resp.Header.Values("Warning"), "")), resp.Body)); err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode
}

// cases applies the object, and returns valid writes to it.
func (w *writer) cases(t testing.TB) []writeCase {
	const strategic, merge = string(types.StrategicMergePatchType), string(types.MergePatchType)
	object := strings.Replace(w.object, "NAME", "a", 1)
	apply := writeCase{"apply", http.MethodPatch, string(types.ApplyYAMLPatchType), "/a?fieldManager=helm&force=true", object}
	var applied strings.Builder
	if code := w.send(t, apply, &applied); code != http.StatusCreated {
		t.Fatalf("got %d %s, want %d", code, &applied, http.StatusCreated)
	}
	cases := []writeCase{
		apply,
		{"no-op apply", apply.method, apply.contentType, apply.path, strings.ReplaceAll(object, counter, "0")},
		{"strategic patch", http.MethodPatch, strategic, "/a?", w.change},
		{"merge patch", http.MethodPatch, merge, "/a?", `{"metadata":{"annotations":{"revision":"COUNTER"}}}`},
		{"JSON patch", http.MethodPatch, string(types.JSONPatchType), "/a?", `[{"op":"add","path":"/metadata/annotations/revision","value":"COUNTER"}]`},
		{"update", http.MethodPut, runtime.ContentTypeJSON, "/a?", object},
		{"create", http.MethodPost, runtime.ContentTypeJSON, "?", strings.Replace(w.object, "NAME", "b-COUNTER", 1)},
	}
	if w.resource == "deployments" {
		cases = append(cases,
			writeCase{"status patch", http.MethodPatch, merge, "/a/status?", `{"status":{"replicas":COUNTER}}`},
			writeCase{"status update", http.MethodPut, runtime.ContentTypeJSON, "/a/status?", strings.Replace(object, `"status":{}`, `"status":{"replicas":COUNTER}`, 1)})
	}
	return cases
}

// Package writeroutes compares generated writes. This test covers the real registries and admission, and the exact errors.
func TestWrites_MatchUpstreamRoute(t *testing.T) {
	varying := regexp.MustCompile(`"(time|creationTimestamp|uid)":"[^"]*"`)
	for _, kind := range writtenKinds(t) {
		w := newWriter(t, kind)
		for _, c := range w.cases(t) {
			w.requests++
			for _, body := range []string{
				c.body, c.body[:len(c.body)-1],
				strings.Replace(c.body, `"revision"`, `"not valid"`, 1),
				strings.Replace(c.body, `"metadata":{`, `"metadata":{"typo":1,`, 1),
				strings.Replace(c.body, `"metadata":{`, `"metadata":{"finalizers":1,`, 1),
				strings.Replace(c.body, `"metadata":{`, `"metadata":{"resourceVersion":"1",`, 1),
				strings.Replace(c.body, `"annotations":{`, `"annotations":{"a":"1","a":"2",`, 1),
			} {
				try := func(route string) string {
					var response strings.Builder
					code := w.send(t, writeCase{c.name, c.method, c.contentType + route, c.path + "&dryRun=All", body}, &response)
					return fmt.Sprint(code, varying.ReplaceAllString(response.String(), ""))
				}
				if got, want := try(""), try(upstreamRoute); got != want {
					t.Errorf("%s of %s: %s\n got %s\nwant %s", c.name, w.resource, body, got, want)
				}
			}
		}
	}
}

func processCPU(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkWrites measures the API server and an HTTPS client, without Raft. Set GOGC to measure without package heap.
func BenchmarkWrites(b *testing.B) {
	heaptuner.Bound()
	for _, kind := range writtenKinds(b) {
		w := newWriter(b, kind)
		for _, c := range w.cases(b) {
			for _, route := range []struct{ name, parameter string }{{"upstream", upstreamRoute}, {"tripod", ""}} {
				sent := c
				sent.contentType += route.parameter
				b.Run(path.Join(kind.resource, c.name, route.name), func(b *testing.B) {
					b.ReportAllocs()
					began := processCPU(b)
					for b.Loop() {
						w.requests++
						if code := w.send(b, sent, io.Discard); code > http.StatusCreated {
							b.Fatalf("got the status %d, want success", code)
						}
					}
					b.ReportMetric(float64((processCPU(b)-began).Microseconds())/float64(b.N), "cpu-µs/op")
				})
			}
		}
	}
}
