package node

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

var (
	epoch = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	web   = cri.Ref{Namespace: "shop", Name: "web-1", UID: "u1"}
	crash = pods.Container{ID: "abc", Name: "app", State: pods.Exited, ExitCode: 3, Reason: "Error", StartedAt: epoch, FinishedAt: epoch.Add(time.Second)}
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openTestArchive(t testing.TB) *Archive {
	return Open(Config{PodLogsDir: filepath.Join(t.TempDir(), "pods"), MaxAge: time.Hour, MaxBytes: 1 << 30, Log: slog.New(slog.DiscardHandler)})
}

func entry(after time.Duration, rest string) string {
	return epoch.Add(after).Format(time.RFC3339Nano) + " " + rest + "\n"
}

func writeLog(t testing.TB, a *Archive, name, content string) {
	t.Helper()
	path := filepath.Join(cri.LogDir(a.cfg.PodLogsDir, web), "app", name)
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(content), 0o640))
}

// identifyWeb lets a mock peer answer.
func identifyWeb(t testing.TB, a *Archive) {
	t.Helper()
	peer := httptest.NewServer(hostapi.Handle(podlogs.IdentityRoute, func(_ context.Context, r podlogs.IdentityRequest) (map[types.UID]podlogs.Identity, error) {
		if !slices.Equal(r.Pods, []string{"shop/web-1/u1"}) {
			return nil, fmt.Errorf("unexpected pods %q", r.Pods)
		}
		return map[types.UID]podlogs.Identity{"u1": {NamespaceUID: "ns1", Workloads: []string{"deployment/web"}}}, nil
	}))
	defer peer.Close()
	_, err := a.identify(t.Context(), hostapi.Endpoint{Client: peer.Client(), URL: peer.URL})
	must(t, err)
}

func startCrashedPod(t testing.TB, a *Archive) {
	t.Helper()
	a.Observe(web, []pods.Container{crash})
	identifyWeb(t, a)
	writeLog(t, a, "0.log.20200101-000000", entry(0, "stdout F first")+entry(1, "stderr P out of "))
	// The runtime has stamped the last line after the exit.
	writeLog(t, a, "0.log", entry(2, "stderr F memory")+entry(time.Second+1, "stdout F last"))
}

const crashLog = "first|out of memory|last|exit 3"

func removePod(t testing.TB, a *Archive) {
	t.Helper()
	a.KeepPod(web.UID)
	must(t, os.RemoveAll(cri.LogDir(a.cfg.PodLogsDir, web)))
}

func find(t testing.TB, a *Archive, namespaceUID types.UID, q podlogsapi.Query) string {
	t.Helper()
	q.Namespace = "shop"
	records, summary, err := a.Search(t.Context(), podlogs.NodeQuery{Query: q, NamespaceUID: namespaceUID, Window: podlogs.WindowOf(q)})
	must(t, err)
	var texts []string
	for _, r := range records {
		if r.Exit != nil {
			r.Text = fmt.Sprint("exit ", r.Exit.Code)
		}
		texts = append(texts, r.Text)
	}
	if len(summary.Missing) > 0 {
		texts = append(texts, "incomplete")
	}
	return strings.Join(texts, "|")
}

func wantAll(t *testing.T, a *Archive, want string) {
	t.Helper()
	if got := find(t, a, "ns1", podlogsapi.Query{}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestArchive_LogsOutliveThePodAndARestart(t *testing.T) {
	a := openTestArchive(t)
	startCrashedPod(t, a)
	wantAll(t, a, crashLog)
	a.KeepContainer(web.UID, crash)
	a.KeepContainer(web.UID, crash) // The runtime has refused the first removal.
	wantAll(t, a, crashLog)
	removePod(t, a)
	a.sweep()
	a = Open(a.cfg)
	for _, c := range []struct {
		namespaceUID types.UID
		query        podlogsapi.Query
		want         string
	}{
		{"ns1", podlogsapi.Query{Kind: "deployment", Name: "web"}, crashLog},
		{"ns1", podlogsapi.Query{Kind: "pod", Name: "web-1", Grep: "of mem"}, "out of memory|exit 3"},
		{"ns1", podlogsapi.Query{Tail: 1}, "last|exit 3"},
		{"ns1", podlogsapi.Query{Tail: 2}, "out of memory|last|exit 3"},
		{"ns1", podlogsapi.Query{Tail: 2, From: epoch.UnixNano() + 2}, "last|exit 3"},
		{"ns1", podlogsapi.Query{Newest: true, LimitBytes: 600}, "out of memory|last|exit 3"},
		{"ns1", podlogsapi.Query{Until: epoch.UnixNano()}, "first"},
		{"ns1", podlogsapi.Query{Since: epoch.Add(time.Hour).UnixNano()}, ""},
		{"ns1", podlogsapi.Query{Container: "other"}, ""},
		{"ns1", podlogsapi.Query{Kind: "statefulset", Name: "web"}, ""},
		{"ns1", podlogsapi.Query{Kind: "pod", Name: "web-2"}, ""},
		{"ns2", podlogsapi.Query{}, ""},
	} {
		if got := find(t, a, c.namespaceUID, c.query); got != c.want {
			t.Errorf("%+v in %s: got %q, want %q", c.query, c.namespaceUID, got, c.want)
		}
	}
	if info, err := os.Stat(a.dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("got the directory %v and the error %v, want mode 0700", info, err)
	}
	must(t, filepath.WalkDir(a.dir, func(path string, _ fs.DirEntry, err error) error {
		if strings.Contains(filepath.Base(path), ".log") {
			t.Errorf("a log collector could read %s", path)
		}
		return err
	}))
}

func TestArchive_PodWithoutIdentityIsNeverFound(t *testing.T) {
	a := openTestArchive(t)
	a.Observe(web, []pods.Container{crash})
	writeLog(t, a, "0.log", entry(0, "stdout F secret"))
	wantAll(t, a, "incomplete")
	a.KeepContainer(web.UID, crash)
	removePod(t, a)
	wantAll(t, a, "incomplete")
	for _, q := range []podlogsapi.Query{{Kind: "pod", Name: "web-2"}, {Container: "other"}, {Since: epoch.Add(time.Hour).UnixNano()}} {
		if got := find(t, a, "ns1", q); got != "" {
			t.Errorf("%+v: got %q, want a complete and empty answer", q, got)
		}
	}
}

// The answer says that it lacks an unidentified pod of the current namespace. One of an earlier namespace leaves no trace,
// even if its containers keep running, as on a node that was cut off.
func TestProperty_UnidentifiedPodIsMentionedOnlyToItsNamespace(t *testing.T) {
	property.Check(t, 40, func(r *rapid.T) {
		a, c := openTestArchive(t), crash
		offset := time.Duration(rapid.IntRange(-3, 3).Draw(r, "seconds from the namespace's creation")) * time.Second
		c.CreatedAt = epoch.Add(offset)
		for i := range rapid.IntRange(1, 3).Draw(r, "runs") {
			if i > 0 {
				a.KeepContainer(web.UID, c)
				c.Attempt, c.CreatedAt = i, epoch.Add(time.Hour)
			}
			if rapid.Bool().Draw(r, "noded restarts") {
				a = Open(a.cfg)
			}
			a.Observe(web, []pods.Container{c})
			writeLog(t, a, fmt.Sprint(i, ".log"), entry(time.Hour, "stdout F secret"))
		}
		if rapid.Bool().Draw(r, "removed") {
			if removePod(t, a); rapid.Bool().Draw(r, "noded restarts") {
				a = Open(a.cfg)
			}
		}
		q := rapid.SampledFrom([]podlogsapi.Query{{}, {Kind: "pod", Name: web.Name}, {Kind: "deployment", Name: "web"}}).Draw(r, "query")
		q.Namespace = web.Namespace
		records, got, err := a.Search(t.Context(), podlogs.NodeQuery{Query: q, NamespaceUID: "ns1", NamespaceCreated: epoch, Window: podlogs.WindowOf(q)})
		var want podlogsapi.Summary
		if offset >= 0 {
			want.Missing = []podlogsapi.MissingNode{{Reason: podlogs.ReasonUnidentified}}
		}
		if err != nil || len(records) > 0 || !reflect.DeepEqual(got, want) {
			r.Fatalf("got %d records, %+v and the error %v, want only %+v", len(records), got, err, want)
		}
	})
}

func TestArchive_PodThatWentAwayWithTheRuntimesState(t *testing.T) {
	a := openTestArchive(t)
	startCrashedPod(t, a)
	a = Open(a.cfg)
	if got := a.Pods(); !slices.Equal(got, []cri.Ref{web}) {
		t.Fatalf("got the pods %v, want web", got)
	}
	removePod(t, a)
	wantAll(t, a, "first|out of memory|last|exit -1")
}

func TestArchive_DamagedExitRecordLosesNoLines(t *testing.T) {
	a := openTestArchive(t)
	startCrashedPod(t, a)
	a.KeepContainer(web.UID, crash)
	must(t, os.Truncate(filepath.Join(a.runs[0].dir, exitFile), 0))
	a = Open(a.cfg)
	a.sweep()
	wantAll(t, a, "first|out of memory|last|exit -1")
}

func TestArchive_GivesUpLogs(t *testing.T) {
	for name, giveUp := range map[string]func(*Archive){
		"after their time, across a restart": func(a *Archive) {
			a.clock.base += 40 * time.Minute
			a.saveClock()
			a = Open(a.cfg)
			a.sweep()
			if len(a.runs) != 1 {
				t.Error("the logs have expired early")
			}
			a.clock.base += 40 * time.Minute
			a.sweep()
		},
		"when they are too large":  func(a *Archive) { a.cfg.MaxBytes = blockBytes; a.sweep() },
		"when they are turned off": func(a *Archive) { a.cfg.MaxAge = 0; a.sweep() },
		"for space on their file system": func(a *Archive) {
			kept := a.BytesOn(a.dir)
			if other, own, again := a.Release("/proc"), a.Release(a.dir), a.Release(a.dir); other != 0 || own == 0 || own != kept || again != 0 {
				t.Errorf("got %d, %d and %d bytes, want only the second call to free any, and all %d", other, own, again, kept)
			}
		},
	} {
		a := openTestArchive(t)
		startCrashedPod(t, a)
		a.KeepContainer(web.UID, crash)
		removePod(t, a)
		giveUp(a)
		if _, err := os.Stat(cri.LogDir(a.dir, web)); err == nil {
			t.Errorf("%s: the pod's directory remains", name)
		}
	}
}

func TestArchive_SearchDuringAMoveFindsEachLineOnce(t *testing.T) {
	for range 20 {
		a := openTestArchive(t)
		startCrashedPod(t, a)
		moved := make(chan struct{})
		go func() {
			defer close(moved)
			a.KeepContainer(web.UID, crash)
		}()
		for range 5 {
			wantAll(t, a, crashLog)
		}
		<-moved
	}
}

func TestProperty_NamespaceWithinItsShareLosesNothing(t *testing.T) {
	property.Check(t, 300, func(t *rapid.T) {
		namespaces := []string{"a", "b", "c"}
		runs := rapid.SliceOf(rapid.Custom(func(t *rapid.T) *run {
			return &run{pod: &pod{ref: cri.Ref{Namespace: rapid.SampledFrom(namespaces).Draw(t, "namespace")}}, bytes: rapid.Int64Range(1, 50).Draw(t, "bytes")}
		})).Draw(t, "runs")
		maxBytes, maxCount := rapid.Int64Range(0, 300).Draw(t, "maxBytes"), rapid.IntRange(0, 12).Draw(t, "maxCount")
		victims := selectVictims(runs, maxBytes, maxCount)
		bytes, count, keepsOlder := map[string]int64{}, map[string]int{}, map[string]bool{}
		var keptBytes int64
		for _, r := range runs {
			namespace := r.pod.ref.Namespace
			bytes[namespace] += r.bytes
			count[namespace]++
			if !slices.Contains(victims, r) {
				keptBytes, keepsOlder[namespace] = keptBytes+r.bytes, true
			} else if keepsOlder[namespace] {
				t.Fatalf("%s lost a run before an older one", namespace)
			}
		}
		if kept := len(runs) - len(victims); keptBytes > maxBytes || kept > maxCount {
			t.Fatalf("%d runs with %d bytes remain", kept, keptBytes)
		}
		for _, r := range victims {
			if namespace := r.pod.ref.Namespace; 3*bytes[namespace] <= maxBytes && 3*count[namespace] <= maxCount {
				t.Fatalf("%s lost a run within its share", namespace)
			}
		}
	})
}

// flakyPeer is a Target that identifies web while it is up.
type flakyPeer struct{ isUp atomic.Bool }

func (p *flakyPeer) Send(hostapi.Spec, *http.Request) (*http.Response, error) {
	if !p.isUp.Load() {
		return nil, hostapi.ErrUnreachable
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(`{"u1": {"namespaceUID": "ns1"}}`))}, nil
}

func TestArchive_NewPodAfterAnOutageDoesNotWaitForTheRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, peer := openTestArchive(t), &flakyPeer{}
		a.Observe(cri.Ref{Namespace: "shop", Name: "earlier", UID: "u0"}, nil)
		writeLog(t, a, "0.log", entry(0, "stdout F first"))
		go a.identifyPods(t.Context(), peer)
		time.Sleep(5 * time.Minute)
		peer.isUp.Store(true)
		a.Observe(web, nil)
		time.Sleep(time.Second)
		synctest.Wait()
		wantAll(t, a, "first")
	})
}

func TestArchive_RepeatsFailedWritesOfRecords(t *testing.T) {
	a := openTestArchive(t)
	podDir := cri.LogDir(a.dir, web)
	obstacles := []string{filepath.Join(podDir, identityFile), filepath.Join(podDir, "app.0.abc", exitFile)}
	for _, path := range obstacles {
		must(t, os.MkdirAll(filepath.Join(path, "obstacle"), 0o700))
	}
	startCrashedPod(t, a)
	a.KeepContainer(web.UID, crash)
	removePod(t, a)
	a.sweep()
	for _, path := range obstacles {
		must(t, os.RemoveAll(path))
	}
	a.sweep()
	wantAll(t, Open(a.cfg), crashLog)
}

func TestArchive_IsInsideALogDirectoryOnAnotherFileSystem(t *testing.T) {
	cfg := openTestArchive(t).cfg
	other, err := os.MkdirTemp("/dev/shm", "podlogs")
	if err != nil {
		prerequisite.Missing(t, "cannot use /dev/shm as a second file system: %v", err)
	}
	t.Cleanup(func() { must(t, os.RemoveAll(other)) })
	must(t, os.Symlink(other, cfg.PodLogsDir))
	a := Open(cfg)
	startCrashedPod(t, a)
	a.KeepContainer(web.UID, crash)
	removePod(t, a)
	wantAll(t, Open(cfg), crashLog)
}
