//go:build cluster

package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/browser"
)

const (
	webRoute      = "view=workload&namespace=shop&kind=Deployment&name=web"
	crashingRoute = "view=workload&namespace=shop&kind=Deployment&name=importer"
	foreignRoute  = "view=workload&namespace=billing&kind=Deployment&name=invoices"
	viewerRole    = "tripod:cluster-viewer"
)

// page is a view, with the texts that its elements must come to show.
type page struct {
	name, route string
	texts       map[string][]string // by selector
}

// open loads a view afresh, so that nothing remains of the previous one.
func (s site) open(t *testing.T, console, route string) browser.Browser {
	t.Helper()
	b := s.session.In(t)
	b.Open("about:blank")
	b.Open(console + "&" + route)
	b.Await("$('h1') !== null", true)
	return b
}

// tour checks each page in a subtest, and saves its screenshot as PREFIX-NAME.png.
func (s site) tour(t *testing.T, console, prefix string, pages []page) {
	for _, p := range pages {
		t.Run(p.name, func(t *testing.T) {
			b := s.open(t, console, p.route)
			for selector, texts := range p.texts {
				b.AwaitText(selector, texts...)
			}
			b.Await("$('#stale')", nil)
			b.Screenshot(prefix + "-" + p.name)
			b.Want("location.hash.includes('token')", false)
			b.Want(`$('#app').textContent.match(/undefined|NaN|\[object/)`, nil)
			if console == s.member {
				wantNothingForeign(t, b, p.route)
			}
			b.SetWidth(360)
			b.Want("document.documentElement.scrollWidth", 360)
			b.SetWidth(1360)
			for _, message := range b.TakeConsole() {
				if !strings.Contains(message, "Failed to load resource") {
					t.Errorf("got the console message %q, want none", message)
				}
			}
		})
	}
}

// ask makes a request with the page's token, and returns the status and the body.
func ask(b browser.Browser, path string) string {
	return fmt.Sprint(b.Eval(fmt.Sprintf("fetch(%q, {headers: {Authorization: 'Bearer ' + localStorage['tripod.token']}}).then(async r => r.status + ' ' + await r.text())", path)))
}

// wantNothingForeign also checks the page's data, because the page could hide what it was sent.
func wantNothingForeign(t *testing.T, b browser.Browser, route string) {
	t.Helper()
	data := ask(b, "/api/page?"+route)
	if !strings.HasPrefix(data, "200 ") {
		t.Errorf("got %.500s, want the page's data", data)
	}
	for _, content := range []string{b.Text("#app"), data} {
		for _, word := range []string{"billing", "invoices", "ledger"} {
			if strings.Contains(content, word) && !strings.Contains(route, word) {
				t.Errorf("got %q in what a member of another team sees: %.3000s", word, content)
			}
		}
	}
}

func (s site) healthyAdminPages() []page {
	worker := s.worker.Name()
	return []page{
		{"hosts", "view=hosts", map[string][]string{"#peers": {"Leader", "Follower"}, "#racks": {"rack-1", "rack-2"}, "#nodes": {worker + "Ready", "% of"}}},
		{"workloads", "view=workloads", map[string][]string{"#workloads": {"webAvailableshop", "cartAvailableshop", "invoicesAvailablebilling"}}},
		{"workload", webRoute, map[string][]string{"#pods": {"Running" + worker}, "#why": {"Why"}, "#events": {"Started"}, "#log-lines": {"listens on"}}},
		{"ceph", "view=ceph", map[string][]string{"main": {"does not use Ceph"}}},
		{"timeline", "view=timeline&q=retired", map[string][]string{"#entries tbody": {"shop/retired"}, "#charts": {"Peak"}}},
		{"host", "view=host&name=" + worker, map[string][]string{"#history": {"Peak"}, "#prediction": {"keeps its quorum", "webStopsshop"}, "#pods": {"invoices-"}}},
		{"volumes", "view=volumes", map[string][]string{"#volumes": {"uploadsBound", "ledgerBound", "% of"}, "#trash": {"old-catalogshop"}}},
		{"overview", "view=overview", map[string][]string{"h1": {"No problems found"}, "#totals": {"Peers3 / 3", "Nodes4 / 4"}, "#rack-cards": {"rack-2", "%"}, "#namespaces": {"billing", "shop"}}},
	}
}

// sitePages are those that a team member may not see.
func (s site) sitePages() []page {
	denied := map[string][]string{"#denied": {"You cannot see", viewerRole}}
	return []page{{"hosts", "view=hosts", denied}, {"host", "view=host&name=" + s.worker.Name(), denied}, {"ceph", "view=ceph", denied}}
}

func (s site) healthyMemberPages() []page {
	return append(s.sitePages(), []page{
		{"overview", "view=overview", map[string][]string{"h1": {"No problems found"}, "#namespaces": {"Your namespaces", "shop"}, "#workloads": {"webAvailable"}}},
		{"workloads", "view=workloads", map[string][]string{"#workloads": {"webAvailableshop", "cartAvailableshop"}}},
		{"workload", webRoute, map[string][]string{"#pods": {"Running"}, "#events": {"Started"}, "#log-lines": {"listens on"}}},
		{"volumes", "view=volumes", map[string][]string{"#volumes": {"uploadsBound", "% of"}, "#denied": {"the trash"}}},
		{"timeline", "view=timeline", map[string][]string{"#entries tbody": {"shop/"}}},
		{"other-team", foreignRoute, map[string][]string{"#denied": {"You cannot see the logs in the namespace billing", "deployments"}}},
	}...)
}

// crashPages look alike for both users.
func crashPages() []page {
	return []page{
		{"workloads", "view=workloads", map[string][]string{"#workloads": {"importerUnavailable"}}},
		{"workload", crashingRoute, map[string][]string{"#why": {"Waits for"}, "#events": {"BackOff"}, "#log-lines": {"usage: web visits DIR", "exited with code 1"}}},
		{"volumes", "view=volumes", map[string][]string{"#volumes": {"uploadsBound"}}},
		{"timeline", "view=timeline&problems=true", map[string][]string{"#entries tbody": {"Failed exit", "shop/importer"}}},
	}
}

func (s site) brokenAdminPages() []page {
	lost := s.leader.Name()
	return append([]page{
		{"hosts", "view=hosts", map[string][]string{"#peers": {lost + "Unreachable", "Leader"}, "#nodes tr:has(td:nth-child(2) .critical)": {lost}}},
		{"host", "view=host&name=" + lost, map[string][]string{"#warnings": {"peer-unreachable"}, "#history": {"Peak"}}},
		{"ceph", "view=ceph", map[string][]string{"#strip": {"needs attention"}}},
		{"overview", "view=overview", map[string][]string{"#first": {lost, "Next step"}, "#totals": {"Peers2 / 3", "Nodes3 / 4"}, "#rack-cards li:has(.critical)": {lost}}},
	}, crashPages()...)
}

func (s site) brokenMemberPages() []page {
	overview := page{"overview", "view=overview", map[string][]string{"h1": {"needs attention"}, "#workloads": {"importerUnavailable"}}}
	return append(append(s.sitePages(), overview), crashPages()...)
}
