package page_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	api "github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/console/page"
)

const mockToken = "token-of-this-run"

// mockState is what a test can change while the page is open.
type mockState struct {
	site    api.Page
	failure *api.Failure
	// While hang is set, requests for pages get no answer until the channel is closed.
	hang  chan struct{}
	lines []api.LogLine
	// pageRequests and openStreams are counted by the server.
	pageRequests, openStreams int
}

// mockConsole stands in for the local server, as package consoleapi describes it.
type mockConsole struct {
	*httptest.Server
	t       *testing.T
	mutex   sync.Mutex
	state   mockState
	changed chan struct{}
}

func startMock(t *testing.T, site api.Page) *mockConsole {
	m := &mockConsole{t: t, state: mockState{site: site}, changed: make(chan struct{})}
	for i := range 40 {
		m.state.lines = append(m.state.lines, api.LogLine{Time: minutesAgo(40 - i), Pod: "web-6d5f7-x2k9q", Container: "web", Text: fmt.Sprintf("GET /orders/%d 200 in %d ms", 1000+i, 3+i*7%20)})
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		if err := page.WriteConsole(w); err != nil {
			t.Error(err)
		}
	})
	mux.HandleFunc("GET /api/page", m.guard(m.servePage))
	mux.HandleFunc("GET /api/logs", m.guard(m.serveLogs))
	m.Server = httptest.NewServer(mux)
	t.Cleanup(m.Close)
	return m
}

func (m *mockConsole) update(change func(*mockState)) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	change(&m.state)
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *mockConsole) current() (mockState, <-chan struct{}) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	return m.state, m.changed
}

func send[T any](w http.ResponseWriter, status int, value T) {
	if status != http.StatusOK {
		w.WriteHeader(status)
	}
	_ = json.NewEncoder(w).Encode(value) // The page may have cancelled its request.
}

func (m *mockConsole) guard(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch state, _ := m.current(); {
		case r.Header.Get("Authorization") != "Bearer "+mockToken:
			send(w, http.StatusUnauthorized, api.Failure{Reason: api.ReasonToken, Message: "Open the address that the command has printed."})
		case state.failure != nil:
			send(w, http.StatusBadGateway, state.failure)
		default:
			next(w, r)
		}
	}
}

func (m *mockConsole) servePage(w http.ResponseWriter, r *http.Request) {
	m.update(func(s *mockState) { s.pageRequests++ })
	state, _ := m.current()
	if state.hang != nil {
		select {
		case <-state.hang:
		case <-r.Context().Done():
		}
	}
	answer := selectView(state.site, api.View(r.FormValue("view")))
	content, err := json.Marshal(answer)
	if err != nil {
		m.t.Error(err)
	}
	answer.Version = fmt.Sprintf("%x", sha256.Sum256(content))
	if answer.Version == r.FormValue("known") {
		answer = api.Page{Version: answer.Version, Time: answer.Time, Unchanged: true}
	}
	send(w, http.StatusOK, answer)
}

func selectView(site api.Page, view api.View) api.Page {
	summary := site.Summary
	answer := api.Page{
		Time: site.Time, User: site.User, Site: site.Site, Outdated: site.Outdated, Gaps: site.Gaps, Denied: site.Denied,
		Summary: api.Summary{Verdict: summary.Verdict, Headline: summary.Headline, First: summary.First, Problems: summary.Problems},
	}
	switch view {
	case api.ViewOverview:
		answer.Summary, answer.Operations = summary, site.Operations
	case api.ViewHosts:
		answer.Hosts = site.Hosts
	case api.ViewHost:
		answer.Host = site.Host
	case api.ViewWorkloads:
		answer.Workloads = site.Workloads
	case api.ViewWorkload:
		answer.Workload = site.Workload
	case api.ViewVolumes:
		answer.Volumes = site.Volumes
	case api.ViewCeph:
		answer.Ceph = site.Ceph
	case api.ViewTimeline:
		answer.Timeline = site.Timeline
	}
	if site.Site == nil && slices.Contains([]api.View{api.ViewHosts, api.ViewHost, api.ViewCeph}, view) {
		answer.Denied = []api.Denial{{What: "the hosts", Ask: "Ask an administrator for the ClusterRole `tripod:cluster-viewer`."}}
	}
	return answer
}

func (m *mockConsole) serveLogs(w http.ResponseWriter, r *http.Request) {
	m.update(func(s *mockState) { s.openStreams++ })
	defer m.update(func(s *mockState) { s.openStreams-- })
	for sent := 0; ; {
		state, changed := m.current()
		for _, line := range state.lines[sent:] {
			if strings.Contains(line.Text, r.FormValue("grep")) {
				send(w, http.StatusOK, line)
			}
		}
		sent = len(state.lines)
		if http.NewResponseController(w).Flush() != nil || r.FormValue("follow") != "true" || state.failure != nil {
			return
		}
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}
