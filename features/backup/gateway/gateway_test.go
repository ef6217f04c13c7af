package gateway_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func id(content string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(content))) }

// expect sends a request, given as "METHOD PATH [RANGE]", checks the status and returns the response's body.
func expect(t *testing.T, h http.Handler, status int, request, body string) string {
	t.Helper()
	fields := append(strings.Fields(request), "")
	r, w := httptest.NewRequest(fields[0], fields[1], strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Range", fields[2])
	if h.ServeHTTP(w, r); w.Code != status {
		t.Errorf("%s: got %d %.200q, want %d", request, w.Code, w.Body, status)
	}
	return w.Body.String()
}

func asNode(g *gateway.Gateway, node string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(hostapi.WithCallingNode(r.Context(), node))
		r.URL.Path = sitebackup.GatewayPath + r.URL.Path[1:]
		g.Route().ServeHTTP(w, r)
	})
}

func grant(t *testing.T, g *gateway.Gateway, node, repository string, a sitebackup.Access) (revoke func()) {
	t.Helper()
	revoke, err := g.Grant(node, repository, a)
	if err != nil {
		t.Fatal(err)
	}
	return revoke
}

func TestHandler_Access(t *testing.T) {
	for _, c := range []struct {
		request, body string
		want          [3]int // for ReadOnly, AppendOnly and ReadWrite
	}{
		{"GET /config", "", [3]int{200, 200, 200}},
		{"HEAD /data/" + id("new"), "", [3]int{404, 404, 404}},
		{"POST /?create=true", "", [3]int{403, 200, 200}},
		{"POST /config", "old", [3]int{403, 200, 200}},
		{"POST /config", "new", [3]int{403, 403, 200}},
		{"POST /config", strings.Repeat("x", 20000), [3]int{403, 413, 413}},
		{"POST /keys/" + id("old"), "old", [3]int{403, 200, 200}},
		{"POST /keys/" + id("new"), "new", [3]int{403, 403, 200}},
		{"POST /data/" + id("old"), "old", [3]int{403, 200, 200}},
		{"POST /data/" + id("old"), "new", [3]int{403, 400, 400}},
		{"POST /data/" + id("old"), "", [3]int{403, 400, 400}},
		{"POST /locks/" + id("new"), "new", [3]int{200, 200, 200}},
		{"DELETE /config", "", [3]int{403, 403, 200}},
		{"DELETE /data/" + id("old"), "", [3]int{403, 403, 200}},
		{"DELETE /data/" + id("new"), "", [3]int{403, 403, 200}},
		{"DELETE /", "", [3]int{403, 405, 405}},
		{"GET /../b/config", "", [3]int{400, 400, 400}},
		{"GET /data/abc", "", [3]int{400, 400, 400}},
	} {
		g := gateway.New(destinationtest.Directory(t), 0)
		files := []string{"/keys/" + id("old"), "/config", "/data/" + id("old")}
		for _, file := range files {
			expect(t, g.Handler("a", sitebackup.AppendOnly), 200, "POST "+file, "old")
		}
		for access, want := range c.want {
			h := g.Handler("a", sitebackup.Access(access))
			for _, file := range files {
				if got := expect(t, h, 200, "GET "+file, ""); got != "old" {
					t.Errorf("%s without full access has changed %s to %q", c.request, file, got)
				}
			}
			expect(t, h, want, c.request, c.body)
		}
	}
}

func TestHandler_RangesAndLists(t *testing.T) {
	s := destinationtest.Directory(t)
	h, file := gateway.New(s, 0).Handler("a", sitebackup.AppendOnly), "/data/"+id("01234")
	expect(t, h, 200, "POST "+file, "01234")
	for span, want := range map[string]string{"0-0": "0", "1-2": "12", "3-": "34", "3-99": "34"} {
		if got := expect(t, h, 206, "GET "+file+" bytes="+span, ""); got != want {
			t.Errorf("range %s: got %q, want %q", span, got, want)
		}
	}
	for _, span := range []string{"5-", "2-1", "x"} {
		expect(t, h, 416, "GET "+file+" bytes="+span, "")
	}
	if err := s.Put(t.Context(), "repositories/a/data/.DS_Store", http.NoBody, 0); err != nil {
		t.Fatal(err)
	}
	if got, want := expect(t, h, 200, "GET /data/", ""), `[{"name":"`+id("01234")+`","size":5}]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestHandler_DetachedDiskIsUnavailable(t *testing.T) {
	g := gateway.New(destination.Directory(t.TempDir()), 0)
	for _, request := range []string{"GET /config", "GET /data/", "POST /config"} {
		expect(t, g.Handler("a", sitebackup.AppendOnly), 503, request, "")
	}
	expect(t, g.Handler("a", sitebackup.ReadWrite), 503, "DELETE /data/"+id(""), "")
}

func TestGrant_CoversOneNodeAndRepository(t *testing.T) {
	g := gateway.New(destinationtest.Directory(t), 0)
	node := asNode(g, "n1")
	revokeBackup, revokeRestore := grant(t, g, "n1", "a", sitebackup.AppendOnly), grant(t, g, "n1", "a", sitebackup.ReadOnly)
	expect(t, node, 200, "POST /a/config", "x")
	expect(t, node, 403, "GET /b/config", "")
	expect(t, asNode(g, "n2"), 403, "GET /a/config", "")
	for i := range 64 {
		expect(t, node, 200, "POST /a/locks/"+id(fmt.Sprint(i)), fmt.Sprint(i))
	}
	expect(t, node, 403, "POST /a/locks/"+id("x"), "x")
	expect(t, node, 200, "GET /a/locks/"+id("0"), "")
	revokeBackup()
	expect(t, node, 403, "POST /a/config", "x")
	expect(t, node, 404, "GET /a/locks/"+id("0"), "")
	revokeRestore()
	expect(t, node, 403, "GET /a/config", "")
}

func TestGrant_RevokeAbortsAStalledUpload(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		t.Run(fmt.Sprint("http2=", http2), func(t *testing.T) {
			s := destinationtest.Directory(t)
			g := gateway.New(s, 0)
			revoke := grant(t, g, "n1", "a", sitebackup.AppendOnly)
			server := httptest.NewUnstartedServer(asNode(g, "n1"))
			server.EnableHTTP2 = http2
			server.StartTLS()
			defer server.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			body, w := io.Pipe()
			defer w.Close()
			r, _ := http.NewRequestWithContext(ctx, "POST", server.URL+"/a/data/"+id("x"), body)
			r.ContentLength = 1
			go func() { _, _ = server.Client().Do(r) }()
			uploads := func() int {
				entries, _ := os.ReadDir(s.String() + "/tripod-backup/partial")
				return len(entries)
			}
			poll.UntilEqual(t, 20*time.Second, "the upload begins", 1, uploads)
			if revoke(); ctx.Err() != nil || uploads() != 0 {
				t.Errorf("got %d uploads, %v, want none before the client gives up", uploads(), ctx.Err())
			}
		})
	}
}

func TestGateway_SharesTheBandwidthLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, content, start := gateway.New(destinationtest.Directory(t), 1<<20), strings.Repeat("x", 1<<20), time.Now()
		var jobs sync.WaitGroup
		for _, repository := range []string{"a", "b"} {
			jobs.Go(func() {
				h := g.Handler(repository, sitebackup.AppendOnly)
				expect(t, h, 200, "POST /data/"+id(content), content)
				expect(t, h, 200, "GET /data/"+id(content), "")
			})
		}
		jobs.Wait()
		if got := time.Since(start).Round(time.Second); got != 4*time.Second {
			t.Errorf("4 MiB took %v, want 4s", got)
		}
	})
}

func TestSetLimit_AppliesToARunningTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, content, start := gateway.New(nil, 0), strings.Repeat("x", 4<<20), time.Now()
		g.SetLimit(1 << 20)
		time.AfterFunc(time.Second, func() { g.SetLimit(0) })
		expect(t, g.For(destinationtest.Directory(t)).Handler("a", sitebackup.AppendOnly), 200, "POST /data/"+id(content), content)
		if got := time.Since(start).Round(time.Second); got != time.Second {
			t.Errorf("4 MiB took %v, want 1s", got)
		}
	})
}

func TestGrant_KeepsItsDestination(t *testing.T) {
	old := gateway.New(destinationtest.Directory(t), 0)
	next, node := old.For(destinationtest.Directory(t)), asNode(old, "n1")
	revoke := grant(t, old, "n1", "a", sitebackup.AppendOnly)
	defer grant(t, next, "n1", "b", sitebackup.AppendOnly)()
	expect(t, node, 200, "POST /a/config", "x")
	expect(t, node, 200, "POST /b/config", "x")
	expect(t, old.Handler("a", sitebackup.ReadOnly), 200, "GET /config", "")
	expect(t, old.Handler("b", sitebackup.ReadOnly), 404, "GET /config", "")
	if _, err := next.Grant("n1", "a", sitebackup.AppendOnly); err == nil {
		t.Error("got a grant for one repository at two destinations, want an error")
	}
	revoke()
	defer grant(t, next, "n1", "a", sitebackup.AppendOnly)()
	expect(t, node, 404, "GET /a/config", "")
}
