package peer

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
)

func reportOf(t *testing.T, site *testSite) consoleapi.Page {
	return buildReport(t.Context(), reportParts(site.sources()), site.status)
}

// render returns the data that the report's page embeds.
func render(t *testing.T, site *testSite, redact func(string) string, redactionErr error) string {
	t.Helper()
	html, err := renderReport(reportOf(t, site), redact, redactionErr)
	check(t, err)
	_, data, _ := strings.Cut(string(html), `type="application/json">`)
	data, _, _ = strings.Cut(data, "</script>")
	check(t, json.Unmarshal([]byte(data), &consoleapi.Page{}))
	return data
}

func TestReport_RedactsFreeTextButNotConstants(t *testing.T) {
	site := newSite("hunter2", "hunter2")
	site.addTeam(t, "hunter2", 0)
	site.status.Version, site.status.ClusterID = "hunter2", "hunter2"
	site.status.Health = []health.Warning{health.New("hunter2", "hunter2", "hunter2").WithSubject("hunter2").WithNextStep("hunter2")}
	wantContains(t, render(t, site, strings.NewReplacer("hunter2", "x", "exit", "x", "Deployment", "x").Replace, nil), map[string]bool{
		"hunter2": false, `"kind":"exit"`: true, `"kind":"Deployment"`: true,
		`"x-deployments"`: true, `"x-persistentvolumeclaims"`: true, `"x-rack"`: true, `"trash"`: true, `"ceph"`: true, `"operations"`: true,
	})
	wantContains(t, render(t, site, strings.Clone, nil), map[string]bool{`"nextStep":"hunter2"`: true}) // The sources are unchanged.
}

func TestReport_OmitsDetailsIfSecretsAreUnreadable(t *testing.T) {
	site := newSite("host1", "hunter2")
	site.addTeam(t, "red", 0)
	site.warn(health.NodeNotReady, "hunter2")
	wantContains(t, render(t, site, strings.Clone, errors.New("the KMS is down")), map[string]bool{"hunter2": false, "It failed": true, "the KMS is down": true})
}

func TestReport_WarningWithUnencodableTime(t *testing.T) {
	site := newSite("host1", "")
	site.warn(health.NodeNotReady, "from a node")
	site.status.Health[0].Since = time.Date(12000, 1, 1, 0, 0, 0, 0, time.UTC)
	wantContains(t, render(t, site, strings.Clone, nil), map[string]bool{`"message":"from a node"`: true})
}

func TestReport_NodeIsNotShownAsHealthyWithoutQuorum(t *testing.T) {
	site := newSite("host1", "")
	site.status.Ready = false
	if got := reportOf(t, site).Hosts.Nodes[0]; got.Level == consoleapi.LevelOK || got.State != "Last seen Ready" {
		t.Errorf("got %+v, want the state marked as outdated", got)
	}
}
