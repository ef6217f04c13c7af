package hardening

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

func TestDryRun_ListsAffectedWorkloads(t *testing.T) {
	const (
		privileged = `"spec": {"containers": [{"name": "c", "securityContext": {"privileged": true}}]}`
		plain      = `"spec": {"containers": [{"name": "c"}]}`
		confined   = `"spec": {"securityContext": {"seccompProfile": {"type": "RuntimeDefault"}}, "containers": [{"name": "c"}]}`
	)
	object := func(namespace, name, owner, rest string) string {
		return fmt.Sprintf(`{"metadata": {"namespace": %q, "name": %q, "uid": %[2]q, "ownerReferences": [{"uid": %q, "controller": true}]}, %s}`, namespace, name, owner, rest)
	}
	list := func(items ...string) string { return `{"items": [` + strings.Join(items, ",") + `]}` }
	template := func(spec string) string { return `"spec": {"template": {` + spec + `}}` }
	responses := map[string]string{
		"/api/v1/namespaces": list(`{"metadata": {"name": "shop"}}`, `{"metadata": {"name": "kube-system"}}`,
			`{"metadata": {"name": "drivers", "labels": {"pod-security.kubernetes.io/enforce": "privileged"}}}`),
		"/apis/apps/v1/deployments": list(object("shop", "web", "", template(plain))),
		"/apis/apps/v1/replicasets": list(object("shop", "web-old", "web", template(privileged)), object("shop", "web-new", "web", template(plain))),
		"/apis/batch/v1/cronjobs":   list(object("shop", "nightly", "", `"spec": {"jobTemplate": {`+template(privileged)+`}}`)),
		"/api/v1/nodes/up/proxy/metrics/cadvisor": `# TYPE container_threads gauge
container_threads{namespace="shop",pod="web-1"} 5000
container_threads{container="c",namespace="shop",pod="web-1"} 1000
container_threads{namespace="shop",pod="good"} 12
`,
	}
	var pods corev1.PodList
	must(t, json.Unmarshal([]byte(list(
		object("shop", "web-1", "web-new", plain), object("shop", "good", "", confined), object("shop", "debug", "", privileged),
		object("shop", "finished", "", privileged+`, "status": {"phase": "Succeeded"}`),
		object("kube-system", "exempt", "", privileged), object("drivers", "labelled", "", privileged),
	)), &pods))
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if strings.Contains(r.URL.Path, "/nodes/down/") {
			w.WriteHeader(http.StatusBadGateway)
		}
		fmt.Fprint(w, cmp.Or(responses[r.URL.Path], list()))
	}))
	defer api.Close()

	c := newFakeCluster(t, 3)
	c.managers[0].deps.Kube = func() (kube kubernetes.Interface, nodes []*corev1.Node, cached []*podtable.Row, err error) {
		for _, name := range []string{"up", "down"} {
			nodes = append(nodes, reportingNode(t, name, corev1.ConditionTrue, security.NodeReport{PodPidsLimit: -1}))
		}
		for _, p := range pods.Items {
			cached = append(cached, podtable.FromPod(&p))
		}
		kube, err = kubernetes.NewForConfig(&rest.Config{Host: api.URL})
		return kube, nodes, cached, err
	}
	result := c.harden(securityapi.HardenRequest{Profile: security.CIS, DryRun: true})
	var got []string
	for _, a := range result.Affected {
		got = append(got, a.Control+" "+a.Kind+"/"+a.Name)
	}
	want := []string{"pid-limit Deployment/web", "pod-security CronJob/nightly", "pod-security Pod/debug", "seccomp Deployment/web"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if len(result.Warnings) != 1 || !strings.Contains(result.Warnings[0], "node down") {
		t.Errorf("got the warnings %q, want one about the node that did not answer", result.Warnings)
	}
}
