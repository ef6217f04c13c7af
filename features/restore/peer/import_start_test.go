package peer_test

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/features/restore"
	restorepeer "github.com/tripod-cluster/tripod/features/restore/peer"
)

// renamed returns a view of the cluster in which a namespace has another name, so that the cluster can import it from itself.
func (c *cluster) renamed(t *testing.T, from, to string) *rest.Config {
	clusterID := c.get(t, "", ref{Kind: "Namespace", Name: "kube-system"}).GetUID()
	config := rest.CopyConfig(c.config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			r = r.Clone(r.Context())
			r.URL.Path = strings.ReplaceAll(r.URL.Path, to, from)
			response, err := next.RoundTrip(r)
			if err != nil {
				return nil, err
			}
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			if err != nil {
				return nil, err
			}
			body = bytes.ReplaceAll(body, []byte(from), []byte(to))
			body = bytes.ReplaceAll(body, []byte(clusterID), []byte("another-cluster"))
			response.Body, response.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
			return response, nil
		})
	})
	return config
}

func TestImportStart_QuotaIsWholeAtEveryStepAndKeepsNoHeldObjectOut(t *testing.T) {
	c := sharedCluster(t)
	const from, to = "exported", "imported"
	c.createForTest(t, "", "{apiVersion: v1, kind: Namespace, metadata: {name: "+from+"}}")
	t.Cleanup(func() { c.delete(t, "", ref{Kind: "Namespace", Name: to}, background) })
	for _, source := range []string{deployment("a"), deployment("b"),
		`{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {pods: "2", count/deployments.apps: "1"}}}`,
	} {
		must(t, c.create(t, parse(t, from, source)))
	}
	c.settle(t, from)
	old, err := restore.ConnectReadOnly(c.renamed(t, from, to))
	must(t, err)
	api, err := restore.Connect(c.config)
	must(t, err)
	api.Admission = restorepeer.Admission{}
	plan, err := api.PlanImport(t.Context(), old, restore.ImportOptions{Namespaces: []string{to}, HasImage: func(string) bool { return true }})
	must(t, err)
	must(t, api.Import(t.Context(), plan, func(*restore.Step, bool) {}))
	start, err := api.PlanStart(t.Context(), restore.StartOptions{Namespaces: []string{to}, SkipFinalImport: true})
	must(t, err)
	must(t, api.Start(t.Context(), start, func(step *restore.Step, _ bool) {
		if got := field(c.get(t, to, ref{Kind: "ResourceQuota", Name: "q"}), "spec", "hard", "count/deployments.apps"); got != "1" {
			t.Errorf("after %s: got the limit %v, want 1", step.Ref, got)
		}
	}))
	got := c.settle(t, to)
	if pods, deployments := len(got.ofKind("Pod")), len(got.ofKind("Deployment.apps")); pods > 2 || deployments != 2 {
		t.Errorf("got %d pods and %d Deployments, want at most 2, and 2", pods, deployments)
	}
}
