package page_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	api "github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/browser"
)

func checkToken(b tab) {
	mock := startMock(b.t, healthySite())
	b.Open(mock.URL + "/#view=ceph")
	b.AwaitText("#stale", "No data", "Open the address that the command has printed")
	b.Screenshot("no-token")

	b.Open(mock.URL + "/#token=" + mockToken + "&view=ceph")
	b.awaitElement("#disks")
	b.Want("location.hash + document.cookie + $('#app').outerHTML.includes('"+mockToken+"')", "#view=cephfalse")

	// A link with a wrong token does not end the access.
	b.Open("about:blank")
	b.Open(mock.URL + "/#token=wrong&view=hosts")
	b.awaitElement("#nodes")
	b.Reload()
	b.awaitElement("#nodes")
}

func checkUpdates(b tab) {
	withWarnings := func(hosts int) api.Page {
		site := healthySite()
		site.Summary.Verdict, site.Summary.Headline = api.LevelWarning, fmt.Sprint(hosts, " warnings")
		for i := range hosts {
			addWarning(&site, health.NodePressure, &site.Hosts.Nodes[i], "the node is short of memory")
		}
		return site
	}
	mock := b.openConsole(withWarnings(5))
	b.awaitElement("#rack-cards")
	b.SetWidth(narrow)
	b.focus("summary")
	b.Press(browser.KeyEnter)
	b.Eval("getSelection().selectAllChildren($('details p')), scrollTo(0, 300)")
	const state = "[document.activeElement.tagName, $('details').open, getSelection().toString().slice(0, 15), scrollY].join()"
	b.Want(state, "SUMMARY,true,host4: the node,300")
	mock.update(func(s *mockState) { s.site = withWarnings(6) })
	b.AwaitText("h1", "6 warnings")
	b.Want(state, "SUMMARY,true,host4: the node,300")

	// The focused row moves to the top of its table.
	b.visit("view=workloads", "#workloads")
	b.focus("tbody tr:last-child a")
	mock.update(func(s *mockState) { s.site = brokenSite() })
	b.AwaitText("tbody tr:first-child", "webDegraded")
	b.Want("document.activeElement === $('tbody a')", true)

	b.visit(views[4].route, "#grep")
	b.focus("#grep")
	b.Press("ord")
	mock.update(func(s *mockState) { s.site = healthySite() })
	b.AwaitText(".heading", "Available")
	b.Press("ers/1")
	b.Want("$('#grep').value", "orders/1")
}

func checkStaleData(b tab) {
	mock := b.openConsole(healthySite())
	b.awaitElement("#namespaces")
	wantStale := func(reason string) {
		b.t.Helper()
		b.AwaitText("#stale", "Stale data", "seconds ago, at 2026-12-30 12:00:00 UTC", reason)
		b.Want("/No problems|All well|Live/.test(document.title + $('#app').textContent)", false)
	}
	mock.update(func(s *mockState) {
		s.failure = &api.Failure{Reason: api.ReasonUnreachable, Message: "No peer answers."}
	})
	wantStale("No peer answers.")
	b.WantText("main", "The current state is unknown", "host9")
	b.checkWidths("stale-overview")
	b.Press("5")
	b.AwaitText("#stale", "No data", "No peer answers.")
	b.Back()
	wantStale("No peer answers.")

	mock.update(func(s *mockState) { s.failure = nil })
	b.AwaitText("h1", "No problems found")
	hang := make(chan struct{})
	mock.update(func(s *mockState) { s.hang = hang })
	wantStale("waiting for an answer")
	close(hang)
	b.AwaitText("h1", "No problems found")

	mock.update(func(s *mockState) { s.site.Gaps = []string{"The peer host3 did not answer."} })
	b.AwaitText("h1", "data is missing")
	b.Want("$('#app').textContent.includes('All well')", false)
	mock.Close()
	wantStale("kubectl tripod console")
}

func checkLostQuorum(b tab) {
	mock := b.openConsole(healthySite())
	mock.update(func(s *mockState) {
		s.site.Time = siteTime.Add(5 * time.Minute)
		s.site.Summary.Verdict, s.site.Summary.Headline = api.LevelCritical, "Something needs attention now"
		addWarning(&s.site, health.QuorumLost, &api.Host{}, "no leader is known")
		s.site.Outdated = &api.Outdated{Message: "The peers have no quorum."}
	})
	b.AwaitText("#stale", "Stale data", "5 minutes ago", "no quorum")
	b.WantText("#verdict", "needs attention now", "no leader is known")
	b.Want("$('#app').textContent.includes('All well')", false)
	b.Screenshot("lost-quorum")
	b.visit("view=hosts", "#nodes")
	b.WantText("#stale, #strip", "no quorum", "needs attention now")

	mock = b.openConsole(teamSite())
	mock.update(func(s *mockState) {
		s.site.Time = siteTime.Add(5 * time.Minute)
		s.site.Outdated = &api.Outdated{Since: siteTime.Add(2 * time.Minute), Message: "The control plane is not serving."}
	})
	b.AwaitText("#stale", "3 minutes ago", "or earlier", "not serving")
	b.Want("/No problems|All well/.test($('#app').textContent)", false)
}

func checkLogs(b tab) {
	mock := b.openConsole(healthySite())
	write := func(lines ...api.LogLine) {
		mock.update(func(s *mockState) { s.lines = slices.Concat(s.lines, lines) })
	}
	const atEnd = "(box => box.scrollTop > 0 && box.scrollHeight - box.scrollTop - box.clientHeight < 2)($('#log-lines'))"
	b.visit(views[4].route, "#log-lines div")
	b.SetWidth(narrow)
	write(api.LogLine{Text: "\x1b[31mpanic\x1b[0m: no database"}, api.LogLine{Notice: "The node host3 did not answer."})
	b.AwaitText("#log-lines", "panic: no database", "host3 did not answer")
	b.Want(atEnd, true)

	// A flood does not take away the lines that someone is reading, and does not grow the page without limit.
	b.Eval("$('#log-lines').scrollTo(0, 0)")
	write(append(slices.Repeat([]api.LogLine{{Text: "again"}}, 5000), api.LogLine{Text: "the last line"})...)
	b.AwaitText("#logs .pager", "Only the last 2,000 lines", "Show new lines")
	b.WantText("#log-lines div:first-child", "/orders/1000")
	b.activate("Show new lines")
	b.AwaitText("#log-lines div:last-child", "the last line")
	b.Want("$$('#log-lines div').length", 2000)

	b.focus("#grep")
	b.Press("orders/101" + browser.KeyEnter)
	b.AwaitText("#log-status", "10 matching lines")
	b.Want("$$('mark').length + new URLSearchParams(location.hash).get('grep')", "10orders/101")

	mock.update(func(s *mockState) {
		s.failure = &api.Failure{Reason: api.ReasonUnreachable, Message: "No peer answers."}
	})
	b.AwaitText("#log-status", "These logs are not current. No peer answers.")
	mock.update(func(s *mockState) { s.failure = nil })
	b.AwaitText("#log-status", "10 matching lines. New lines appear")

	b.visit("view=hosts", "#nodes")
	b.awaitStreams(mock, 0)
}

func (b tab) awaitStreams(mock *mockConsole, want int) {
	b.t.Helper()
	poll.UntilEqual(b.t, browser.Timeout, "the number of open streams", want, func() int {
		state, _ := mock.current()
		return state.openStreams
	})
}

func checkHiddenTab(b tab) {
	mock := b.openConsole(healthySite())
	b.visit(views[4].route, "#log-lines div")
	const announce = "document.dispatchEvent(new Event('visibilitychange'))"
	b.Eval("Object.defineProperty(document, 'hidden', {value: true, configurable: true}), " + announce)
	b.awaitStreams(mock, 0)
	before, _ := mock.current()
	b.awaitElement("#stale")
	// A request may have been on its way.
	if after, _ := mock.current(); after.pageRequests > before.pageRequests+1 {
		b.t.Errorf("got %d requests from a hidden tab, want none", after.pageRequests-before.pageRequests)
	}
	b.Eval("delete document.hidden, " + announce)
	b.awaitStreams(mock, 1)
	b.Await("$('#stale')", nil)
}
