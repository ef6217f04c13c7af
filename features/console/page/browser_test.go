package page_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	api "github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/console/page"
	"github.com/tripod-cluster/tripod/test/harness/browser"
)

// TestPage_InChromium saves screenshots if CONSOLE_SCREENSHOTS names a directory.
func TestPage_InChromium(t *testing.T) {
	session := browser.Start(t, browser.Options{Screenshots: os.Getenv("CONSOLE_SCREENSHOTS")})
	for _, test := range []struct {
		name string
		run  func(tab)
	}{
		{"healthy site", checkHealthySite},
		{"broken site", checkBrokenSite},
		{"team member", checkTeamMember},
		{"report", checkReport},
		{"no data", checkNoData},
		{"wrong clock", checkWrongClock},
		{"markup", checkMarkup},
		{"policy", checkPolicy},
		{"other origin", checkOtherOrigin},
		{"keyboard", checkKeyboard},
		{"links", checkLinks},
		{"large site", checkLargeSite},
		{"token", checkToken},
		{"updates", checkUpdates},
		{"stale data", checkStaleData},
		{"lost quorum", checkLostQuorum},
		{"logs", checkLogs},
		{"hidden tab", checkHiddenTab},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := tab{session.In(t), t}
			b.SetWidth(wide)
			defer b.leave()
			test.run(b)
		})
	}
}

const wide, narrow = 1360, 360

// views has a route for each view, and an element that it shows to an administrator once it has its data.
var views = []struct{ name, route, selector string }{
	{"overview", "view=overview", "#namespaces"},
	{"hosts", "view=hosts", "#nodes"},
	{"host", "view=host&name=host2", "#prediction"},
	{"workloads", "view=workloads", "#workloads"},
	{"workload", "view=workload&namespace=shop&kind=Deployment&name=web", "#log-lines div"},
	{"volumes", "view=volumes", "#volumes"},
	{"ceph", "view=ceph", "#disks"},
	{"timeline", "view=timeline", "#entries"},
}

// tab is the browser in one subtest.
type tab struct {
	browser.Browser
	t *testing.T
}

func (b tab) openConsole(site api.Page) *mockConsole {
	b.t.Helper()
	mock := startMock(b.t, site)
	b.Open(mock.URL + "/#token=" + mockToken)
	b.awaitElement("#verdict")
	return mock
}

func (b tab) openReport(site api.Page) {
	b.t.Helper()
	site.Static, site.User, site.Host, site.Workload = true, "", nil, nil
	var content bytes.Buffer
	if err := page.WriteReport(&content, site); err != nil {
		b.t.Fatal(err)
	}
	path := filepath.Join(b.t.TempDir(), "report.html")
	if err := os.WriteFile(path, content.Bytes(), 0o600); err != nil {
		b.t.Fatal(err)
	}
	b.Open("file://" + path)
	b.awaitElement("#verdict")
}

// leave fails the test for any message in the browser's console, except those about the requests that tests let fail.
func (b tab) leave() {
	b.Open("about:blank")
	for _, message := range b.TakeConsole() {
		if !strings.Contains(message, "/api/") || !strings.Contains(message, "Failed to load resource") {
			b.t.Errorf("got the console message %q, want none", message)
		}
	}
}

func (b tab) awaitElement(selector string) {
	b.t.Helper()
	b.Await(fmt.Sprintf("$(%q) !== null", selector), true)
}

func (b tab) visit(route, selector string) {
	b.t.Helper()
	b.Eval(fmt.Sprintf("location.hash = %q", route))
	b.awaitElement(selector)
}

func (b tab) focus(selector string) {
	b.t.Helper()
	b.Eval(fmt.Sprintf("$(%q).focus()", selector))
}

// activate presses Enter on the link or button with this text.
func (b tab) activate(text string) {
	b.t.Helper()
	b.Eval(fmt.Sprintf("$$('a, button').find(e => e.textContent === %q).focus()", text))
	b.Press(browser.KeyEnter)
}

// tour shows each view at both widths, and calls check for it.
func (b tab) tour(prefix string, check func(view string)) {
	b.t.Helper()
	for _, view := range views {
		b.visit(view.route, view.selector)
		b.checkWidths(prefix + "-" + view.name)
		check(view.name)
	}
}

func (b tab) checkWidths(name string) {
	b.t.Helper()
	for _, width := range []int{narrow, wide} {
		b.SetWidth(width)
		b.Screenshot(fmt.Sprint(name, "-", width))
		if got := b.Eval("document.documentElement.scrollWidth"); got != float64(width) {
			b.t.Errorf("%s: got a page that is %v pixels wide, want %d", name, got, width)
		}
	}
	b.Want("$('#app').textContent.match(/undefined|NaN|\\bnull\\b|\\[object|Infinity/)", nil)
	b.Want("$$('h1').length", 1)
}

func checkHealthySite(b tab) {
	b.openConsole(healthySite())
	texts := map[string][]string{
		"overview":  {"No problems found", "Nodes9 / 9All well", "rack-1host1ReadyCPU 20%Mem 30%", "shop2 of 2 well", "No operation is running"},
		"hosts":     {"Nodes9CPU48% of 144 cores", "host1Leader", "rack-2All well3", "20% of 16 cores30% of 64 GiB10 / 110"},
		"host":      {"keeps its quorum", "dbStopsshop", "For at least 45 seconds", "web-6d5f7-x2k9q"},
		"workloads": {"webAvailableshopDeployment3 / 3"},
		"workload":  {"It waits for nothing", "x2k9qRunninghost4", "ScalingReplicaSet", "GET /orders/1039"},
		"volumes":   {"data-db-0Boundshoplocal20 GiB48% of 20 GiB9 hours ago", "old-uploadsshop10 GiBhost214 minutes ago"},
		"ceph":      {"HEALTH_OK", "osd.2Up, inhost3"},
		"timeline":  {"host1 is the leader in term 7"},
	}
	b.tour("healthy", func(view string) {
		b.WantText("main", texts[view]...)
		b.Want("$$('figure path').filter(p => p.getBoundingClientRect().width > 300).length", map[string]int{"host": 2, "timeline": 9}[view])
	})
	b.WantText("#entries", "2026-12-29 10:53:00")
	b.focus("#zone")
	b.Press("L")
	b.WantText("#entries", "2026-12-29 19:53:00")
}

func checkBrokenSite(b tab) {
	b.openConsole(brokenSite())
	texts := map[string][]string{
		"overview":  {"Start here: A peer does not answerhost3: the peer at", "began 3 hours agoNext step: ", "StoppedUpgrade", "controld upgrade cancel"},
		"hosts":     {"host3Unreachable", "billing/ledger stops"},
		"host":      {"loses its quorum"},
		"workloads": {"webDegraded"},
		"workload":  {"Waits for the container web", "CrashLoopBackOff", "BackOff × 14"},
		"volumes":   {"93% of 20 GiBFull in about 5 hours33 hours agoThe last attempt failed"},
		"ceph":      {"HEALTH_WARN", "1 osds down", "Down, in"},
		"timeline":  {"host1 480 ms", "Failed exit"}, // The spike is one sample in a week.
	}
	firstRows := map[string]string{"hosts": "host3", "workloads": "web", "volumes": "data-db-0", "ceph": "osd.2"}
	b.tour("broken", func(view string) {
		b.WantText("main", texts[view]...)
		b.WantText("#strip, #verdict", "Something needs attention now", "A peer does not answer")
		if name, found := firstRows[view]; found {
			b.Want("$(':is(#nodes, #workloads, #volumes, #disks) td').textContent", name)
		}
	})
	b.visit("view=overview", "#rack-cards")
	b.Want("$$('#warnings h3').map(h => h.textContent.includes('peer'))", []bool{false})
	b.WantText("#first code", "systemctl status controld")
	b.focus("#theme")
	b.Press("D")
	b.Want("getComputedStyle(document.body).backgroundColor", "rgb(16, 20, 26)")
	b.Screenshot("broken-overview-dark")
}

func checkTeamMember(b tab) {
	site := teamSite()
	site.Summary.Verdict, site.Summary.Headline = api.LevelWarning, "Something needs attention"
	site.Summary.First = &api.Warning{Severity: api.LevelWarning, Title: "A workload is not well", Subject: "Deployment shop/web", Message: "Deployment shop/web is degraded"}
	b.openConsole(site)
	b.AwaitText("main", "only the namespaces that ann can see", "Your namespaces", "webAvailableshop")
	b.checkWidths("team-overview")
	b.activate("Open web")
	b.AwaitText("#pods", "host4")
	b.Want("$$('a[href*=\"view=host&\"]').length", 0)
	b.visit("view=hosts", "#denied")
	b.Want("$('main').textContent", "HostsYou cannot see the hosts. Ask an administrator for the ClusterRole tripod:cluster-viewer.")
}

func checkReport(b tab) {
	site := brokenSite()
	site.Gaps = []string{"The charts of peer host3 are missing: no route to host"}
	b.openReport(site)
	b.WantText("main", "Written on host1 at 2026-12-30 12:00:00 UTC", "Missing from this reportThe charts of peer host3", "rack-3")
	b.checkWidths("report-overview")
	b.Press("/HOST3 -evicted")
	b.WantText("#scope", "Hosts (2)", "Workloads (0)", "Timeline (1)")
	b.Want("$$('#warnings article').length", 1)
	b.activate("Hosts (2)")
	b.AwaitText("#peers", "host3Unreachable")
	b.activate("host3")
	b.AwaitText("main", "A peer does not answer", "A report does not have a host's history")
	b.visit(views[4].route, "#facts")
	b.WantText("main", "Degraded", "2 / 3", "Run kubectl tripod console")
	b.visit("view=workloads&namespace=billing", "#workloads")
	b.Want("$$('tbody tr').length", 2)
}

func checkNoData(b tab) {
	b.openReport(api.Page{Time: siteTime, Site: &api.Site{}, Gaps: []string{"Everything"}, Summary: api.Summary{Verdict: api.LevelOK, Headline: "No problems found"}})
	b.WantText("h1", "data is missing")
	b.Want("$$('.ok').length", 0)
	for _, view := range []string{"hosts", "workloads", "volumes", "ceph", "timeline"} {
		b.visit("view="+view, "nav a[aria-current][href$="+view+"]")
		b.WantText("main", "is not known.", "Everything")
	}
	b.visit("view=constructor", "h1")
	b.AwaitText("h1", "No such page")

	// Every list can be absent.
	empty := api.Page{
		Time: siteTime, Site: &api.Site{}, Hosts: &api.Hosts{}, Host: &api.HostDetail{Node: &api.Host{}}, Workloads: &api.Workloads{},
		Workload: &api.WorkloadDetail{CanReadLogs: true}, Volumes: &api.Volumes{}, Ceph: &api.Ceph{Connected: true}, Timeline: &api.Timeline{},
		Summary: api.Summary{Workloads: &api.Count{}},
	}
	b.openConsole(empty)
	for _, view := range views[1:] {
		b.visit(view.route, view.selector)
		b.checkWidths("empty-" + view.name)
	}
	b.WantText("figure", "There are no samples")
}

func checkWrongClock(b tab) {
	site := healthySite()
	site.Timeline.Entries = append(site.Timeline.Entries, api.Entry{Time: time.Unix(60, 0), Kind: "peer"}, api.Entry{Time: siteTime.AddDate(10, 0, 0), Kind: "peer"})
	b.openReport(site)
	b.visit("view=timeline", "#entries")
	b.Want("$$('tbody tr').length", 4)
	b.focus("#filter-period")
	b.Press("E")
	b.WantText("tbody tr:first-child", "2036-")
	b.WantText("tbody tr:last-child", "1970-")
}

const markup = `</script><script>document.title='changed'</script><img src=x onerror="document.title='changed'"><b>'"&amp;{{.}}<!--<script>#view=x&token=y`

func checkMarkup(b tab) {
	const text, shown = markup + "\u202e", markup + `\u202e`
	check := func(string) {
		b.WantText("main", shown)
		b.Want("[$$('img, b').length, $$('script').length, document.title.endsWith('Tripod'), $('#app').textContent.includes('\\u202e')].join()", "0,2,true,false")
		b.Want("$$('a').every(a => a.getAttribute('href').startsWith('#') && !new URLSearchParams(a.hash).has('token'))", true)
	}
	mock := b.openConsole(siteWithText(text))
	mock.update(func(s *mockState) {
		s.lines = []api.LogLine{{Pod: text, Container: text, Text: text}, {Notice: text}}
	})
	b.tour("markup", check)
	b.visit("view=host&name="+url.QueryEscape(text), "#prediction")
	b.WantText("h1", shown)
	mock.update(func(s *mockState) { s.failure = &api.Failure{Reason: api.ReasonUnreachable, Message: text} })
	b.AwaitText("#stale", shown)
	check("stale")

	b.openReport(siteWithText(text))
	check("report")
}

func checkPolicy(b tab) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { b.t.Error("the page reached another origin") }))
	defer other.Close()
	for _, open := range []func(){func() { b.openReport(healthySite()) }, func() { b.openConsole(healthySite()) }} {
		open()
		b.Want("(async () => { document.body.innerHTML = '<b>x</b>' })().catch(e => e.name)", "TypeError")
		b.Want(fmt.Sprintf("fetch(%q).catch(e => e.name)", other.URL), "TypeError")
		if got := fmt.Sprint(b.TakeConsole()); !strings.Contains(got, "connect-src") {
			b.t.Errorf("got the console messages %s, want a violation of the policy", got)
		}
	}
}
