package localserver

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startPeers returns two peers, which name themselves in Page.User. The first runs its fault instead, once that is set.
func startPeers(t *testing.T) (config *rest.Config, fault *atomic.Pointer[http.HandlerFunc]) {
	fault = new(atomic.Pointer[http.HandlerFunc])
	var urls []string
	var servers []*httptest.Server
	for i := range 2 {
		answer := hostapi.Handle(consoleapi.Route, func(context.Context, consoleapi.Query) (consoleapi.Answer, error) {
			return consoleapi.Answer{Page: consoleapi.Page{User: fmt.Sprint("peer", i)}, Ready: true, Servers: urls}, nil
		})
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if f := fault.Load(); f != nil && i == 0 {
				(*f)(w, r)
			} else {
				answer.ServeHTTP(w, r)
			}
		}))
		servers, urls = append(servers, server), append(urls, "https://"+server.Listener.Addr().String())
	}
	for _, server := range servers {
		server.StartTLS()
		t.Cleanup(server.Close)
	}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: servers[0].Certificate().Raw})
	return &rest.Config{Host: urls[0], TLSClientConfig: rest.TLSClientConfig{CAData: ca}}, fault
}

func newServer(t *testing.T, config *rest.Config) *Server {
	peers, err := NewPeers(config)
	check(t, err)
	s, err := New(peers, DefaultPort)
	check(t, err)
	return s
}

const pageURL = "http://127.0.0.1:8470/api/page?view=overview"

func call(t *testing.T, s *Server, method, address, token string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequestWithContext(t.Context(), method, address, nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+token)
	s.ServeHTTP(w, r)
	return w
}

func wantPage(t *testing.T, s *Server, want string) {
	t.Helper()
	if got := call(t, s, "GET", pageURL, s.token).Body.String(); !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestServer_AnswersOnlyItsOwnPage(t *testing.T) {
	config, _ := startPeers(t)
	s := newServer(t, config)
	for name, c := range map[string]struct {
		method, address, token string
		want                   int
	}{
		"data":             {"GET", pageURL, s.token, 200},
		"the page":         {"GET", "http://localhost:8470/", "", 200},
		"no token":         {"GET", pageURL, "", 401},
		"another run":      {"GET", pageURL, newServer(t, config).token, 401},
		"logs, no token":   {"GET", "http://127.0.0.1:8470/api/logs?namespace=a", "", 401},
		"another host":     {"GET", "http://site.example:8470/api/page?view=overview", s.token, 421},
		"a write":          {"POST", pageURL, s.token, 405},
		"a CORS preflight": {"OPTIONS", pageURL, "", 405},
		"another path":     {"GET", "http://127.0.0.1:8470/api/v1/secrets", s.token, 404},
		"an unknown view":  {"GET", pageURL + "x", s.token, 400},
	} {
		got := call(t, s, c.method, c.address, c.token)
		if got.Code != c.want || strings.Contains(got.Body.String(), s.token) {
			t.Errorf("%s: got status %d, want %d, and no token in %.200s", name, got.Code, c.want, got.Body)
		}
		if h := got.Header(); h.Get("X-Frame-Options") != "DENY" || h.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: got the headers %v, want neither framing nor CORS", name, h)
		}
	}
}

func TestServer_FollowsAFailover(t *testing.T) {
	for name, failure := range map[string]http.HandlerFunc{
		"a reset":   func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"silence":   func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"no leader": func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprint(w, `{"page":{"user":"peer0"}}`) },
	} {
		t.Run(name, func(t *testing.T) {
			config, fault := startPeers(t)
			s := newServer(t, config)
			wantPage(t, s, "peer0")
			fault.Store(&failure)
			wantPage(t, s, "peer1")
		})
	}
}

func TestServer_ExplainsFailuresAndStaysWithAnUnverifiedServer(t *testing.T) {
	config, fault := startPeers(t)
	config.TLSClientConfig = rest.TLSClientConfig{Insecure: true}
	s := newServer(t, config)
	wantPage(t, s, "peer0")
	for code, want := range map[int]consoleapi.Reason{401: consoleapi.ReasonCredential, 404: consoleapi.ReasonUnsupported, 503: consoleapi.ReasonUnreachable} {
		fault.Store(new(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) })))
		wantPage(t, s, `"reason":"`+string(want))
	}
}

func TestRouteOf_DropsTheToken(t *testing.T) {
	for link, want := range map[string]string{
		"http://127.0.0.1:8470/#view=hosts": "view=hosts", "http://127.0.0.1:1/#token=T&view=ceph&q=a%26b": "view=ceph&q=a%26b", "#token=T": "",
	} {
		if got, err := RouteOf(link); got != want || err != nil {
			t.Errorf("%s: got %q and %v, want %q", link, got, err, want)
		}
	}
	if _, err := RouteOf("hosts"); err == nil {
		t.Error("got no error for a word")
	}
}

func TestLogReader_ReturnsEachLineOnce(t *testing.T) {
	var written atomic.Int64
	began := time.Now().Add(-time.Second)
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		var records []*podlogsapi.Record
		for i := range written.Load() {
			records = append(records, &podlogsapi.Record{Time: began.Add(time.Duration(i)), Node: "n1", PodUID: fmt.Sprint(i % 2), Text: fmt.Sprint(i)})
		}
		if err := podlogsapi.WriteAnswer(w, records, podlogsapi.Summary{Containers: 2, Missing: []podlogsapi.MissingNode{{Node: "n2", Reason: "down"}}}); err != nil {
			t.Error(err)
		}
	}))
	defer peer.Close()
	reader := newLogReader(hostapi.Endpoint{Client: peer.Client(), URL: peer.URL}, podlogsapi.Query{Namespace: "shop"})
	var got []string
	for _, n := range []int64{2, 2, 5} {
		written.Store(n)
		lines, err := reader.next(t.Context())
		check(t, err)
		for _, line := range lines {
			got = append(got, line.Text+line.Notice)
		}
	}
	if want := []string{"0", "1", "Logs of node n2 are missing: down.", "2", "3", "4"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLogReader_SearchesOnlyWhenItsTicketIsRefused(t *testing.T) {
	tickets, began := podlogsapi.NewTickets(), time.Now()
	var minutes, searches atomic.Int64
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q, err := podlogsapi.SearchRoute.Decode(r)
		now, summary := began.Add(time.Duration(minutes.Load())*time.Minute), podlogsapi.Summary{}
		if r.URL.Path == podlogsapi.SearchRoute.Path {
			searches.Add(1)
			summary.Ticket = tickets.Issue("ann", "uid", q, now)
		} else if err != nil || !tickets.Accepts("ann", "uid", q, now) {
			w.WriteHeader(http.StatusPreconditionRequired)
			return
		}
		if err := podlogsapi.WriteAnswer(w, []*podlogsapi.Record{{Time: now, Node: "n1", Text: "new"}}, summary); err != nil {
			t.Error(err)
		}
	}))
	defer peer.Close()
	reader := newLogReader(hostapi.Endpoint{Client: peer.Client(), URL: peer.URL}, podlogsapi.Query{Namespace: "shop"})
	for ; minutes.Load() < 25; minutes.Add(1) {
		if lines, err := reader.next(t.Context()); err != nil || len(lines) == 0 {
			t.Fatalf("got %v and the error %v, want a new line", lines, err)
		}
	}
	if got := searches.Load(); got != 3 {
		t.Errorf("got %d searches in 25 minutes, want 3", got)
	}

	q := podlogsapi.Query{Kind: "pod", Name: "web"}
	q.Ticket = tickets.Issue("ann", "uid", q, began)
	for name, accepted := range map[string]bool{
		"another user":      tickets.Accepts("bob", "uid", q, began),
		"another namespace": tickets.Accepts("ann", "other", q, began),
		"another pod":       tickets.Accepts("ann", "uid", podlogsapi.Query{Kind: "pod", Name: "db", Ticket: q.Ticket}, began),
		"another peer":      podlogsapi.NewTickets().Accepts("ann", "uid", q, began),
	} {
		if accepted {
			t.Errorf("the ticket was accepted for %s", name)
		}
	}
}

func TestConnect_SaysHowToUseAnotherPeer(t *testing.T) {
	config, fault := startPeers(t)
	fault.Store(new(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })))
	peers, err := NewPeers(config)
	check(t, err)
	if err := peers.Connect(t.Context()); err == nil || !strings.Contains(err.Error(), config.Host+" to start") || !strings.Contains(err.Error(), "--server") {
		t.Errorf("got %v, want the server's address and the option --server", err)
	}
	fault.Store(nil)
	check(t, peers.Connect(t.Context()))
}
