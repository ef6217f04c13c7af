package apiserver_test

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// `kubectl get cs` shows the health of this process's components, and does not probe the ports of other programs.
func TestComponentStatuses_UseInProcessChecks(t *testing.T) {
	c := start(t)
	client, err := kubernetes.NewForConfig(c.server.LoopbackConfig())
	if err != nil {
		t.Fatal(err)
	}
	l, err := client.CoreV1().ComponentStatuses().List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, s := range l.Items {
		got[s.Name] = string(s.Conditions[0].Status) + s.Conditions[0].Error
	}
	if len(got) != 3 || got["etcd-0"] != "True" || got["scheduler"] != "True" || got["controller-manager"] != "Falseit stands still" {
		t.Errorf("got %v, want etcd-0 and scheduler healthy, and controller-manager unhealthy", got)
	}
	one, err := client.CoreV1().ComponentStatuses().Get(t.Context(), "scheduler", metav1.GetOptions{})
	if err != nil || one.Name != "scheduler" || one.Conditions[0].Message != "ok" {
		t.Errorf("got %+v, %v; want a healthy scheduler", one, err)
	}
	table, err := client.CoreV1().RESTClient().Get().AbsPath("/api/v1/componentstatuses").SetHeader("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io").DoRaw(t.Context())
	if err != nil || !strings.Contains(string(table), `"kind":"Table"`) || !strings.Contains(string(table), `"cells":["scheduler","Healthy","ok",""]`) {
		t.Errorf("got %s, %v; want a table with a healthy scheduler", table, err)
	}
}
