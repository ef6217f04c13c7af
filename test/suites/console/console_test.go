//go:build cluster

package console

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/browser"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// Each step can run alone, and a failed one does not stop the others.
func TestConsole(t *testing.T) {
	s := newSite(t)
	t.Run("admin", func(t *testing.T) { s.tour(t, s.admin, "healthy-admin", s.healthyAdminPages()) })
	t.Run("member", func(t *testing.T) { s.tour(t, s.member, "healthy-member", s.healthyMemberPages()) })
	t.Run("foreign-logs", s.testForeignLogs)
	t.Run("update", s.testUpdate)
	t.Run("logs", s.testLogs)
	t.Run("failover", s.testFailover)
	t.Run("no-quorum", s.testLostQuorum)
}

func (s site) testForeignLogs(t *testing.T) {
	const logs = "/api/logs?namespace=billing&kind=Deployment&name=invoices"
	if got := ask(s.open(t, s.admin, "view=overview"), logs); !strings.Contains(got, "listens on") {
		t.Errorf("the administrator: got %.500s, want the logs", got)
	}
	if got := ask(s.open(t, s.member, "view=overview"), logs); !strings.HasPrefix(got, "403 ") || strings.Contains(got, "listens on") {
		t.Errorf("a member of another team: got %.500s, want a refusal", got)
	}
}

func (s site) testUpdate(t *testing.T) {
	b := s.open(t, s.member, "view=workloads&q=cart")
	b.AwaitText("#workloads tbody", "2 / 2")
	s.Kubectl(t, "-n", "shop", "scale", "deployment", "cart", "--replicas", "3")
	changed := time.Now()
	b.AwaitText("#workloads tbody", " / 3")
	t.Logf("the page showed the change after %v", time.Since(changed).Round(time.Millisecond))
}

func (s site) testLogs(t *testing.T) {
	pod := s.Kubectl(t, "-n", "shop", "get", "pods", "-l", "app=web", "-o", "jsonpath={.items[0].metadata.name}")
	b := s.open(t, s.member, webRoute)
	b.AwaitText("#log-lines", pod+" listens on")
	s.Kubectl(t, "-n", "shop", "delete", "pod", pod)
	b.AwaitText("#log-lines", "got terminated")
	b.Await("$('#log-lines').textContent.split('listens on').length > 2", true)

	// A new search finds the lines of the pod that is gone.
	b.Await("$('#pods').textContent.includes('"+pod+"')", false)
	b.Eval("$('#grep').focus()")
	b.Press(pod + " listens" + browser.KeyEnter)
	b.AwaitText("#log-status", "1 matching line.")
	b.WantText("#log-lines mark", pod)
	b.Screenshot("healthy-member-old-logs")
}

func (s site) testFailover(t *testing.T) {
	s.Apply(t, "shop", fmt.Sprintf(crashing, s.worker.Name()))
	b := s.open(t, s.admin, "view=overview")
	b.AwaitText("#totals", "Peers3 / 3")
	if current := s.Leader(t); current != s.leader {
		t.Logf("the leadership has moved from %s to %s since the start", s.leader, current)
	}
	s.leader.Kill(t)
	cut := time.Now()
	b.Await("$('#stale') === null && $('#totals').textContent.includes('Peers2 / 3')", true)
	t.Logf("the open page was live again, and showed the lost peer, after %v", time.Since(cut).Round(time.Millisecond))
	if origin := b.Text("#origin"); strings.Contains(origin, "Answered by "+s.leader.Name()) {
		t.Errorf("got %q, want another peer than %s", origin, s.leader)
	}
	t.Run("admin", func(t *testing.T) { s.tour(t, s.admin, "broken-admin", s.brokenAdminPages()) })
	t.Run("member", func(t *testing.T) { s.tour(t, s.member, "broken-member", s.brokenMemberPages()) })
}

// crashing has a container that prints its usage and exits with code 1.
const crashing = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: importer}
spec:
  selector: {matchLabels: {app: importer}}
  template:
    metadata: {labels: {app: importer}}
    spec:
      nodeSelector: {kubernetes.io/hostname: %s}
      containers: [{name: importer, image: "tripod.local/web:1", args: [visits]}]
`

func (s site) testLostQuorum(t *testing.T) {
	b := s.open(t, s.admin, "view=overview")
	b.AwaitText("#connection", "Live")
	second := slices.DeleteFunc(s.Peers(), func(h testbed.Host) bool { return h == s.leader })[0]
	for _, h := range []testbed.Host{s.leader, second} {
		if h.IsOn() {
			h.Kill(t)
		}
	}
	t.Run("admin", func(t *testing.T) {
		b := b.In(t)
		b.AwaitText("#stale", "Stale data", " ago", "no quorum")
		b.AwaitText("#first", "no leader is known")
		b.Want("/No problems|All well/.test($('#app').textContent)", false)
		b.Screenshot("no-quorum-admin-overview")
	})
	t.Run("member", func(t *testing.T) {
		b := s.open(t, s.member, "view=overview")
		b.AwaitText("#stale", "Stale data", "not serving")
		b.Want("$('#app').textContent.includes('No problems')", false)
		b.Screenshot("no-quorum-member-overview")
	})

	b = s.open(t, s.admin, "view=hosts")
	b.Await("$('#stale') !== null", true)
	b.Screenshot("no-quorum-admin-hosts")
	second.Start(t)
	b.Await("$('#stale') === null && $('#peers')?.textContent.includes('Leader')", true)
}
