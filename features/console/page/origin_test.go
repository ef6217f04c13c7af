package page_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"

	"k8s.io/client-go/rest"

	api "github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/console/localserver"
)

// checkOtherOrigin uses the real local server, in a browser that holds its token.
func checkOtherOrigin(b tab) {
	const foreignQuery = "/api/page?view=ceph"
	var foreignRequests atomic.Int64
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		view := api.View(r.FormValue("view"))
		if view == api.ViewCeph {
			foreignRequests.Add(1)
		}
		w.Header().Set("Content-Type", "application/json")
		send(w, http.StatusOK, api.Answer{Page: selectView(healthySite(), view), Ready: true})
	}))
	b.t.Cleanup(peer.Close)
	peers, err := localserver.NewPeers(&rest.Config{Host: peer.URL})
	if err != nil {
		b.t.Fatal(err)
	}
	console := httptest.NewUnstartedServer(nil)
	handler, err := localserver.New(peers, console.Listener.Addr().(*net.TCPAddr).Port)
	if err != nil {
		b.t.Fatal(err)
	}
	console.Config.Handler = handler
	console.Start()
	b.t.Cleanup(console.Close)
	b.Open(handler.URL("view=hosts"))
	b.AwaitText("#nodes", "host9")

	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<!doctype html><p>Another site") }))
	b.t.Cleanup(other.Close)
	b.Open(other.URL)
	b.AwaitText("p", "Another site")
	b.Want("localStorage.length + document.cookie", 0)
	_, token, _ := strings.Cut(handler.URL(""), "token=")
	for _, options := range []string{"{}", "{credentials: 'include'}", "{mode: 'no-cors'}", "{headers: {Authorization: 'Bearer " + token + "'}}"} {
		b.Want(fmt.Sprintf("fetch(%q, %s).then(r => r.status, e => e.name)", console.URL+foreignQuery, options), "TypeError")
	}
	const embed = "new Promise(done => document.body.append(Object.assign(document.createElement(%q), {src: %q, onload: e => done(e.target.contentDocument ?? 'hidden'), onerror: () => done('refused')})))"
	b.Want(fmt.Sprintf(embed, "script", console.URL+foreignQuery), "refused")
	b.Want(fmt.Sprintf(embed, "iframe", console.URL+"/#view=ceph"), "hidden")
	if got := fmt.Sprint(b.TakeConsole()); !strings.Contains(got, "frame-ancestors") {
		b.t.Errorf("got the console messages %s, want a refusal of the frame", got)
	}
	if got := foreignRequests.Load(); got != 0 {
		b.t.Errorf("got %d requests at the peer for another origin, want none", got)
	}
}
