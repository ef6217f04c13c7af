package peer

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
)

// visitFakeAPI returns the objects that visitObjects finds in a small API, in which one path has another response. A path
// with the response "" fails.
func visitFakeAPI(t *testing.T, path, response string) (visited []string, err error) {
	resources := func(groupVersion string, names ...string) string {
		for i, name := range names {
			names[i] = fmt.Sprintf(`{"name": %q, "verbs": ["list"]}`, name)
		}
		return fmt.Sprintf(`{"kind": "APIResourceList", "groupVersion": %q, "resources": [%s]}`, groupVersion, strings.Join(names, ","))
	}
	list := func(kind, name, fields, next string) string {
		return fmt.Sprintf(`{"apiVersion": "v1", "kind": "%sList", "metadata": {"continue": %q}, "items": [{"metadata": {"name": %q}%s}]}`, kind, next, name, fields)
	}
	var groups []string
	for _, name := range []string{"db.example", "apiextensions.k8s.io", "metrics.k8s.io"} {
		groups = append(groups, fmt.Sprintf(`{"name": %q, "versions": [{"groupVersion": "%[1]s/v1", "version": "v1"}]}`, name))
	}
	responses := map[string]string{
		"/api": `{"versions": ["v1"]}`, "/apis": `{"groups": [` + strings.Join(groups, ",") + `]}`,
		"/api/v1":                       resources("v1", "secrets", "events", "nodes"),
		"/apis/db.example/v1":           resources("db.example/v1", "databases"),
		"/apis/apiextensions.k8s.io/v1": resources("apiextensions.k8s.io/v1", "customresourcedefinitions"),
		"/api/v1/secrets":               list("Secret", "a", "", "/2"),
		"/api/v1/secrets/2":             list("Secret", "b", "", ""),
		"/api/v1/nodes":                 list("Node", "n", `, "status": {"images": ["pulled"]}`, ""),
		"/apis/db.example/v1/databases": list("Database", "d", "", ""),
		"/apis/apiextensions.k8s.io/v1/customresourcedefinitions": list("CRD", "databases.db.example", "", ""),
	}
	responses[path] = response
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		text := responses[r.URL.Path+r.URL.Query().Get("continue")]
		if text == "" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, text)
	}))
	defer server.Close()
	config := &rest.Config{Host: server.URL, QPS: -1}
	err = visitObjects(t.Context(), discovery.NewDiscoveryClientForConfigOrDie(config), dynamic.NewForConfigOrDie(config), func(name string, o map[string]any) error {
		if strings.Contains(fmt.Sprint(o), "pulled") {
			t.Errorf("got %v, want it without the node's images", o)
		}
		visited = append(visited, name)
		return nil
	})
	slices.Sort(visited)
	return visited, err
}

func TestVisitObjects_ReadsAllPagesOfAllResources(t *testing.T) {
	got, err := visitFakeAPI(t, "", "")
	if want := []string{"crd databases.db.example", "database d", "node n", "secret a", "secret b"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

func TestVisitObjects_FailsIfAnyObjectCannotBeRead(t *testing.T) {
	for _, c := range []struct{ path, response, want string }{
		{path: "/api/v1/secrets/2", want: "read secrets"},
		{path: "/apis/db.example/v1/databases", want: "read databases.db.example"},
		{path: "/apis/db.example/v1", want: "apiservices"},
		{path: "/apis/db.example/v1", response: `{"groupVersion": "db.example/v1"}`, want: "does not serve databases.db.example"},
	} {
		if _, err := visitFakeAPI(t, c.path, c.response); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", c.path, err, c.want)
		}
	}
}
