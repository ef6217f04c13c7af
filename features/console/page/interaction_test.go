package page_test

import (
	"strings"

	"github.com/tripod-cluster/tripod/test/harness/browser"
)

// namesIn returns an expression for the first cells of a table.
func namesIn(table string) string {
	return "$$('#" + table + " tbody td:first-child').map(c => c.textContent).join()"
}

func checkKeyboard(b tab) {
	b.openConsole(brokenSite())
	b.Press(browser.KeyTab)
	b.Want("[document.activeElement.textContent, getComputedStyle(document.activeElement).clipPath, getComputedStyle(document.activeElement).outlineStyle].join()", "Skip to the content,none,solid")
	b.Press(browser.KeyEnter)
	b.Want("document.activeElement.tagName + location.hash", "MAIN#view=overview")
	b.Press(browser.KeyTab + browser.KeyEnter)
	b.AwaitText("h1", "host3")
	b.Want("document.activeElement.tagName", "MAIN")

	b.Press("2")
	b.awaitElement("#nodes")
	b.Press("/RACK-2 -host5" + browser.KeyEnter)
	b.Want(namesIn("nodes"), "host4,host6")
	b.Press(browser.KeyEscape)
	b.Want("$('#search').value + $$('#nodes tbody tr').length", 9)
	b.focus("#nodes")
	b.Press(strings.Repeat(browser.KeyTab, 3) + " ")
	b.Want(namesIn("nodes"), "host3,host4")

	b.Press("6")
	b.awaitElement("#entries")
	b.Press(strings.Repeat(browser.KeyTab, 2) + browser.KeyHome)
	b.WantText("figure:focus .legend", "Around 2026-12-23")
	b.Press(browser.KeyEnter)
	b.WantText("tr:focus", "The upgrade to 0.3.0 finished")
	b.focus("#filter-kind")
	b.Press("O")
	b.Want("$$('tbody tr').length", 1)
	b.WantText("tbody", "OOM-killed")
}

func checkLinks(b tab) {
	b.openConsole(brokenSite())
	b.activate("Hosts")
	b.awaitElement("#nodes")
	b.activate("rack-2")
	b.Await("location.hash", "#view=hosts&rack=rack-2")
	b.focus("#nodes th:nth-child(5) button")
	b.Press(browser.KeyEnter + "/host" + browser.KeyEnter)
	b.Want("location.hash", "#view=hosts&rack=rack-2&nodes.sort=-cpu&q=host")
	b.Want(namesIn("nodes"), "host4,host5,host6")

	b.Reload()
	b.Await(namesIn("nodes"), "host4,host5,host6")
	b.Want("$('#search').value + $('#filter-rack').value", "hostrack-2")
	b.Back()
	b.Await("$('#search').value + location.hash", "#view=hosts&rack=rack-2&nodes.sort=-cpu")
	b.Back()
	b.Back()
	b.Await("$('#filter-rack').value + $$('#nodes tbody tr').length", 9)

	b.SetWidth(narrow)
	b.Eval("scrollTo(0, 700)")
	b.visit("view=host&name=host2", "#prediction")
	b.Want("scrollY", 0)
	b.Back()
	b.awaitElement("#nodes")
	b.Want("scrollY", 700)
}

func checkLargeSite(b tab) {
	b.openConsole(largeSite())
	b.WantText("#warnings", "Another 50 are not listed")
	b.checkWidths("large-overview")
	b.activate("Show all affected hosts")
	b.AwaitText("#nodes .pager", "1–25 of 250")
	b.visit("view=hosts", "#peers tbody")
	b.WantText("#nodes tbody tr:first-child", "Lost")
	b.checkWidths("large-hosts")
	b.focus("#nodes")
	b.Press("nnp")
	b.WantText("#nodes .pager", "26–50 of 5,000")
	b.focus("#nodes button[name=Last]")
	b.Press(browser.KeyEnter)
	b.WantText("#nodes tbody", "host5000")

	// CPU time does not depend on what else the machine is running.
	b.DevTools("Performance.enable", browser.Object{"timeDomain": "threadTicks"}, nil)
	defer b.DevTools("Performance.disable", browser.Object{}, nil)
	for _, search := range []struct{ view, table, text string }{{"hosts", "nodes", "host4321"}, {"workloads", "workloads", "app4321"}, {"timeline", "entries", "job-4321"}} {
		b.visit("view="+search.view, "#"+search.table+" .pager")
		b.Want("$$('*').length < 5000", true)
		before := b.cpuMillis()
		b.Press("/" + search.text + browser.KeyEnter)
		b.Want("$$('#"+search.table+" tbody tr').length", 1)
		millis := (b.cpuMillis() - before) / float64(len(search.text))
		b.t.Logf("a keystroke in %s took %.0f ms of CPU time", search.view, millis)
		if millis <= 0 || millis > 500 {
			b.t.Errorf("%s: got %.0f ms of CPU time per keystroke, want at most 500", search.view, millis)
		}
	}
	b.WantText("#entries", "OOM kill since 2026-12-2")
}

func (b tab) cpuMillis() float64 {
	var result struct {
		Metrics []struct {
			Name  string
			Value float64
		}
	}
	b.DevTools("Performance.getMetrics", browser.Object{}, &result)
	for _, metric := range result.Metrics {
		if metric.Name == "TaskDuration" {
			return 1000 * metric.Value
		}
	}
	return 0
}
