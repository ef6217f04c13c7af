package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/operationsauth"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// testNode serves a Manager's routes, and has a gateway whose uploads of snapshots the host records.
type testNode struct {
	*fakeHost
	manager    *Manager
	target     hostapi.Target
	gateway    *gateway.Gateway
	gatewayURL string
	// intercept, if set, answers instead of the gateway.
	intercept http.HandlerFunc
	barrier   http.Handler
}

func startNode(t *testing.T) *testNode {
	n := &testNode{fakeHost: newFakeHost(t), gateway: gateway.New(destinationtest.Directory(t), 0)}
	peer := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == sitebackup.BarrierRoute.Path {
			n.barrier.ServeHTTP(w, r)
			return
		}
		if n.intercept != nil {
			n.intercept(w, r)
			return
		}
		if repository, _, found := strings.Cut(r.URL.Path, "/snapshots/"); found && r.Method == http.MethodPost {
			n.record(filepath.Base(repository))
		}
		n.gateway.Route().ServeHTTP(w, r.WithContext(hostapi.WithCallingNode(r.Context(), "n1")))
	}))
	peer.EnableHTTP2 = true
	peer.StartTLS()
	t.Cleanup(peer.Close)

	program := restictest.Program(t)
	n.manager, n.gatewayURL = n.newManager(), peer.URL
	n.manager.findRestic = func() (string, error) { return program, nil }
	n.manager.cfg.PeerTransport = func(string) (http.RoundTripper, func(), error) {
		return peer.Client().Transport, peer.Client().CloseIdleConnections, nil
	}
	server := httptest.NewServer(hostapi.NewMux(hostapi.KubeletAPI, n.manager.Feature().Routes))
	t.Cleanup(server.Close)
	n.target = hostapi.Endpoint{Client: server.Client(), URL: server.URL}
	var task sync.WaitGroup
	task.Go(func() { n.manager.run(t.Context()) })
	t.Cleanup(task.Wait)
	return n
}

// run returns the last event of a job.
func (n *testNode) run(ctx context.Context, job sitebackup.Job) (last sitebackup.JobEvent) {
	job.Gateway, job.Driver = n.gatewayURL, "fake"
	response, err := hostapi.Open(ctx, n.target, sitebackup.JobRoute, job)
	if err != nil {
		return sitebackup.JobEvent{Error: err.Error()}
	}
	defer response.Body.Close()
	for events := json.NewDecoder(response.Body); !last.Done; {
		if err := events.Decode(&last); err != nil {
			return sitebackup.JobEvent{Error: err.Error()}
		}
	}
	return last
}

func backupOf(claims ...string) sitebackup.Job {
	job := &sitebackup.BackupJob{Set: "20270101-020000", FreezeTimeout: time.Minute}
	for _, name := range claims {
		job.Volumes = append(job.Volumes, sitebackup.BackupVolume{
			Claim: sitebackup.Claim{Namespace: "shop", Name: name}, CaptureVolume: sitebackup.CaptureVolume{Handle: name},
			Repository: "pvc-" + name + "-1", Password: testPassword,
		})
	}
	return sitebackup.Job{Backup: job}
}

func blockView(t *testing.T, content []byte) sitebackup.View {
	view := sitebackup.View{Path: filepath.Join(t.TempDir(), "device"), Block: true, Bytes: int64(len(content)), Method: sitebackup.MethodSnapshot}
	must(t, os.WriteFile(view.Path, content, 0o600))
	return view
}

func TestJobs_BackUpAndRestoreThroughTheGateway(t *testing.T) {
	n := startNode(t)
	n.addPod("a", "lock", "unlock")
	n.addPod("unrelated", "fail", "fail").Namespace = "other"
	image, dump := slices.Concat(bytes.Repeat([]byte("data"), 5000), make([]byte, 3<<20), []byte("end")), []byte("rows")
	n.views["raw"], n.views["live"] = blockView(t, image), sitebackup.View{Path: t.TempDir(), Bytes: 1 << 20, Method: sitebackup.MethodLive}
	n.views["unreadable"] = sitebackup.View{Path: filepath.Join(t.TempDir(), "missing"), Block: true}
	must(t, os.WriteFile(n.views["live"].Path+"/dump", dump, 0o600))
	job := backupOf("unreadable", "raw", "live")
	job.Backup.Volumes[1].Init, job.Backup.Volumes[2].Init = true, true
	revokeRaw, revokeLive := n.grant(t, "pvc-raw-1", sitebackup.AppendOnly), n.grant(t, "pvc-live-1", sitebackup.AppendOnly)
	last := n.run(t.Context(), job)
	revokeRaw()
	revokeLive()
	var got []string
	for _, result := range last.Results {
		got = append(got, fmt.Sprintf("%s/%s/%g", result.Outcome, result.Method, result.PauseSeconds))
	}
	if want := []string{"failed//0", "saved/snapshot/1", "saved/live/1"}; !slices.Equal(got, want) {
		t.Fatalf("got %+v, want %q", last, want)
	}
	n.wantCalls(t, "recover a:lock capture/a pvc-live-1 a:unlock pvc-raw-1 release")
	if want := int64(len(image) + len(dump)); last.Progress.Bytes != want || last.Progress.TotalBytes != want {
		t.Errorf("got the progress %+v, want all of %d bytes", last.Progress, want)
	}

	restoreTo := func(view sitebackup.View, data sitebackup.Data, block bool) sitebackup.JobEvent {
		defer n.grant(t, data.Repository, sitebackup.ReadOnly)()
		n.views["new"] = view
		return n.run(t.Context(), sitebackup.Job{Restore: &sitebackup.RestoreJob{Handle: "new", Block: block, Data: data, Password: testPassword}})
	}
	raw, device, dir := last.Results[1].Data, blockView(t, make([]byte, len(image)+1)), sitebackup.View{Path: t.TempDir()}
	wantText(t, restoreTo(device, raw, true).Error, "")
	wantText(t, restoreTo(dir, last.Results[2].Data, false).Error, "")
	for path, want := range map[string][]byte{device.Path: append(image, 0), dir.Path + "/dump": dump} {
		if got, err := os.ReadFile(path); !bytes.Equal(got, want) {
			t.Errorf("%s: got %d other bytes (%v), want the %d of the backup", path, len(got), err, len(want))
		}
	}
	wantText(t, restoreTo(dir, raw, true).Error, "volumeMode")
	wantText(t, restoreTo(blockView(t, nil), raw, true).Error, "larger PVC")
	raw.Bytes++
	if got := restoreTo(device, raw, true); !got.Damaged {
		t.Errorf("got %+v for a short image, want damage", got)
	}
}

func TestBackup_CleansUpAfterAFailure(t *testing.T) {
	for want, c := range map[string]struct {
		prepare func(*testNode)
		calls   string
	}{
		"cannot freeze": {func(n *testNode) {
			n.onCapture = func(sitebackup.CaptureRequest) error { return errors.New("cannot freeze") }
		}, "recover a:lock a:unlock"},
		"late started while": {func(n *testNode) {
			n.onCapture = func(sitebackup.CaptureRequest) error { n.addPod("late", "", ""); return nil }
		}, "recover a:lock capture/a a:unlock release"},
		"is full": {func(n *testNode) {
			n.intercept = func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInsufficientStorage) }
		}, "recover a:lock capture/a a:unlock release"},
		"not yet loaded": {func(n *testNode) { n.pods = nil }, "recover"},
	} {
		t.Run(want, func(t *testing.T) {
			n := startNode(t)
			n.addPod("a", "lock", "unlock")
			n.views["raw"] = blockView(t, []byte("data"))
			c.prepare(n)
			job := backupOf("raw")
			job.Backup.PodUIDs = []string{"deleted", "a"}
			if got := n.run(t.Context(), job); !strings.Contains(got.Error, want) || got.Full != (want == "is full") || len(got.Results) > 0 {
				t.Errorf("got %+v, want only the error %q", got, want)
			}
			n.wantCalls(t, c.calls)
		})
	}
}

func TestBackup_ClosedRequestStopsTheUpload(t *testing.T) {
	n := startNode(t)
	n.addPod("a", "lock", "unlock")
	n.views["raw"] = sitebackup.View{Path: t.TempDir(), Method: sitebackup.MethodLive}
	n.intercept = func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	job := backupOf("raw")
	job.Gateway, job.Driver = n.gatewayURL, "fake"
	response, err := hostapi.Open(t.Context(), n.target, sitebackup.JobRoute, job)
	must(t, err)
	var event sitebackup.JobEvent
	for events := json.NewDecoder(response.Body); event.Progress.Step != "backing up shop/raw"; {
		must(t, events.Decode(&event))
	}
	n.wantCalls(t, "recover a:lock capture/a")
	response.Body.Close()
	n.wantCalls(t, "recover a:lock capture/a a:unlock release")
}

func TestJobs_NewJobCancelsAndAwaitsTheOld(t *testing.T) {
	n := startNode(t)
	n.addPod("a", "hang", "unlock")
	ended := make(chan sitebackup.JobEvent, 2)
	start := func() { ended <- n.run(t.Context(), backupOf("raw")) }
	go start()
	n.wantCalls(t, "recover a:hang")
	go start()
	n.wantCalls(t, "recover a:hang a:unlock a:hang")
	wantText(t, (<-ended).Error, errReplaced.Error())
}

func TestJobs_RefusesMalformedJobs(t *testing.T) {
	m, volumes := newFakeHost(t).newManager(), backupOf("raw").Backup
	for want, job := range map[string]sitebackup.Job{
		"either back up or restore": {Driver: "fake", Backup: volumes, Restore: &sitebackup.RestoreJob{}},
		`the driver "other"`:        {Driver: "other", Backup: volumes},
		"not an HTTPS URL":          {Driver: "fake", Backup: volumes},
	} {
		_, err := m.runJob(t.Context(), job, &progressTracker{})
		wantText(t, fmt.Sprint(err), want)
	}
}

// On any other path, the kubelet API admits users with nodes/proxy.
func TestRoutes_RequireAPeersCertificate(t *testing.T) {
	for _, route := range newFakeHost(t).newManager().Feature().Routes {
		if route.Caller != hostapi.Peers || !operationsauth.IsRoute(route.Path) {
			t.Errorf("got %+v, want a route for peers below %s", route.Spec, operationsauth.PathPrefix)
		}
	}
}

func TestConfigFiles_ReadsOnlyNodedsOwnDirectory(t *testing.T) {
	for name, want := range map[string]int{"noded": 2, "etc": 1} {
		h := newFakeHost(t)
		dir := filepath.Join(t.TempDir(), name)
		h.config.Dir = dir
		must(t, errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/noded.yaml", nil, 0o600), os.WriteFile(dir+"/other", nil, 0o600)))
		if got, err := h.newManager().configFiles(t.Context()); err != nil || len(got) != want {
			t.Errorf("%s: got %v (%v), want %d files", name, got, err, want)
		}
	}
}

func TestWarnings_FailedRecover(t *testing.T) {
	h := newFakeHost(t)
	h.cleanupErr = errors.New("cannot thaw")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	m := h.newManager()
	m.run(ctx)
	wantText(t, fmt.Sprint(m.Feature().Warnings()), "cannot thaw")
}

func TestWarnings_FailedRelease(t *testing.T) {
	n := startNode(t)
	<-n.manager.recovered
	n.cleanupErr = errors.New("cannot unmount")
	n.addPod("a", "", "fail")
	wantText(t, n.run(t.Context(), backupOf("raw")).Error, "the post hook of pod shop/a failed")
	wantText(t, fmt.Sprint(n.manager.Feature().Warnings()), "cannot unmount")
}

// grant lets the node use a repository.
func (n *testNode) grant(t *testing.T, repository string, a sitebackup.Access) (revoke func()) {
	revoke, err := n.gateway.Grant("n1", repository, a)
	if err != nil {
		t.Fatal(err)
	}
	return revoke
}

const testPassword = "a-password-of-sufficient-length"
