package page

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPage_InChromium(t *testing.T) {
	session := startBrowser(t)
	for _, test := range []struct {
		name  string
		input Input
		run   func(browser)
	}{
		{"healthy site", healthySite(5), checkHealthySite},
		{"broken site", brokenSite(), checkBrokenSite},
		{"backups", siteWithBackups("data"), checkBackups},
		{"keyboard", brokenSite(), checkKeyboard},
		{"5000 nodes", largeSite(), checkLargeSite},
		{"markup", siteWithText(markup + "\u202e"), checkMarkup},
		{"commands", siteWithText("run `noded status`"), checkCommands},
		{"policy", Input{Time: reportTime}, checkPolicy},
		{"wrong clock", siteWithWrongClock(), checkWrongClock},
		{"no data", Input{Time: reportTime, Gaps: []string{"Everything"}}, checkNoData},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(session.open(t, test.input)) })
	}
}

func checkHealthySite(b browser) {
	b.screenshot("healthy")
	b.want("$('h1').textContent", "No problems found")
	b.wantText("#peers tbody tr", "host1Leader")
	b.wantText("#nodes tbody tr", "20% of 16 cores30% of 64 GiB10 / 110")
	b.want("$$('figure path').filter(p => p.getBBox().width > 300).length", 9)
	b.wantText("#origin", "12:00:00 UTC")
	b.press("/" + keyTab + "L")
	b.wantText("#origin", "21:00:00 local time")
	b.setWidth(400)
	b.screenshot("narrow")
	b.want("document.documentElement.scrollWidth", 400)
}

func checkBrokenSite(b browser) {
	b.screenshot("broken")
	b.want("$('h1').className", "critical")
	b.wantText("section article", "Critical")
	b.wantText("section article", "since 2026-12-30 09:00:00Next step: ")
	b.want("$$('#nodes .badge').map(b => b.classList[1]).join()", "critical,critical,ok,critical,ok,warning,ok,ok")
	b.wantText("#nodes tbody tr", "host3Fenced")
	b.wantText("#gaps", "host3")
	b.wantText("figure .legend", "host1 480 ms") // a spike of one sample
	b.press("/" + keyTab + keyTab + "D")
	b.want("getComputedStyle(document.body).colorScheme", "dark")
	b.screenshot("broken-dark")
}

func checkBackups(b browser) {
	b.press("/shop/data" + keyEnter)
	b.wantText("#backups:focus tbody tr", "shop/datafailed2026-12-30 07:00:005 hours")
	b.setWidth(400)
	b.want("document.documentElement.scrollWidth", 400)
}

func checkKeyboard(b browser) {
	const counts = "$$('nav span').map(s => s.textContent).join(' ')"
	b.want(counts, "3 3 5 10")
	b.press("/HOST3 -evicted")
	b.want(counts, "1 1 1 2")
	b.press(keyEscape + "1" + keyTab + "C" + keyEscape + "3" + keyTab + keyTab + " ")
	b.want(counts, "2 3 3 10")
	b.press("4" + strings.Repeat(keyTab, 4) + keyHome)
	b.wantText("figure:focus .legend", "Around 2026-12-23")
	b.press(keyEnter)
	b.wantText("tr:focus", "The upgrade to 0.2.0 finished")
	b.press("4" + keyTab + keyTab + "O")
	b.want(counts, "2 3 3 1")
	b.wantText("#timeline tbody", "OOM-killed")
}

func checkLargeSite(b browser) {
	b.screenshot("5000-nodes")
	b.want("$$('*').length < 5000", true)
	b.wantText("#warnings", "Another 50 are not listed")
	b.wantText("#nodes tbody tr", "Lost")
	b.wantText("#coverage", "OOM kill since 2026-12-2")
	b.press("3nnp")
	b.wantText("#nodes .pager", "16–30 of 5,000")
	b.press(strings.Repeat(keyTab, 3) + keyEnter + keyEnter)
	b.wantText("#nodes tbody tr", "host5000")

	// CPU time does not depend on what else the machine is running.
	b.devtools("Performance.enable", object{"timeDomain": "threadTicks"}, nil)
	const query = "host4321"
	b.press("/" + query)
	b.want("$$('#nodes tbody .link').map(l => l.textContent).join()", query)
	var result struct{ Metrics []object }
	b.devtools("Performance.getMetrics", object{}, &result)
	var millis float64
	for _, metric := range result.Metrics {
		if metric["name"] == "TaskDuration" {
			millis = 1000 * metric["value"].(float64) / float64(len(query))
		}
	}
	b.t.Logf("a keystroke took %.0f ms of CPU time; the data has %.0f bytes", millis, b.eval("$('#data').textContent.length"))
	if millis == 0 || millis > 500 {
		b.t.Errorf("got %.0f ms of CPU time per keystroke, want at most 500", millis)
	}
}

const markup = `</script><script>document.title='changed'</script><img src=x onerror="document.title='changed'"><b>'"&amp;{{.}}<!--<script>`

func checkMarkup(b browser) {
	b.screenshot("markup")
	for _, selector := range []string{"#origin", "article .link", "article p:last-child", "#gaps", "#peers td", "#nodes td", ".legend", "#timeline td:nth-child(3)", "#timeline td:nth-child(4)", "#timeline td:nth-child(5)"} {
		b.wantText(selector, markup+`\u202e`)
	}
	b.press("/<img")
	b.want("$$('tbody tr').length", 3)
	b.want("[document.title, $$('img, b').length, $$('script').length].join()", "Tripod site report,0,2")
	b.want("document.documentElement.scrollWidth", 1360)
}

func checkPolicy(b browser) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { b.t.Error("the page reached the network") }))
	defer server.Close()
	b.want("(async () => { document.body.innerHTML = '<b>x</b>' })().catch(e => e.name)", "TypeError")
	b.want(fmt.Sprintf("fetch(%q).catch(e => e.name)", server.URL), "TypeError")
	if got := fmt.Sprint(b.takeConsole()); !strings.Contains(got, "default-src 'none'") {
		b.t.Errorf("got console messages %s, want a violation of the policy", got)
	}
}

func checkWrongClock(b browser) {
	b.want("$('#timeline-count').textContent", 4)
	b.press("4" + keyTab + "E")
	b.wantText("#timeline tbody tr:first-child", "2036-")
	b.wantText("#timeline tbody tr:last-child", "1970-")
}

func checkNoData(b browser) {
	b.wantText("h1", "data is missing")
	b.wantText("#nodes", "The report has no nodes.")
	b.wantText("figure", "There are no samples")
}

func checkCommands(b browser) {
	for _, selector := range []string{"article p:first-of-type code", "#gaps code", "#timeline td code"} {
		b.wantText(selector, "noded status")
	}
}
