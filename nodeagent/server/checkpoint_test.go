package server

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func (f *fakeRuntime) CheckpointContainer(ctx context.Context, r *runtimeapi.CheckpointContainerRequest) error {
	return f.checkpoint(ctx, r)
}

// writeReadableArchive fakes a runtime that writes a world-readable archive.
func writeReadableArchive(_ context.Context, r *runtimeapi.CheckpointContainerRequest) error {
	b, err := json.Marshal([]any{r.ContainerId, r.Timeout})
	return errors.Join(err, os.WriteFile(r.Location, b, 0o644))
}

func TestCheckpoint_WritesRootOnlyArchive(t *testing.T) {
	n := newNode(t)
	n.rt.checkpoint, n.allowed["examiner/create/checkpoint"] = writeReadableArchive, true
	dir := filepath.Join(n.srv.cfg.StateDir, Checkpoints)
	if code, body := n.do(n.apiserver(), http.MethodPost, "/checkpoint/default/web/main"); code != http.StatusForbidden {
		t.Errorf("with nodes/proxy alone: %d %s", code, body)
	}
	name := regexp.MustCompile(`^checkpoint-web_default-main-\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(Z|[+-]\d\d:\d\d)\.tar$`)
	for query, want := range map[string]string{"": `["c2",120]`, "?timeout=5": `["c2",120]`, "?timeout=1&timeout=600": `["c2",600]`} {
		code, body := n.do(n.as("examiner", n.ca), http.MethodPost, "/checkpoint/default/web/main"+query)
		var answer struct{ Items []string }
		if err := json.Unmarshal([]byte(body), &answer); err != nil || code != http.StatusOK || len(answer.Items) != 1 {
			t.Fatalf("%q: %d %s", query, code, body)
		}
		path := answer.Items[0]
		if b, err := os.ReadFile(path); string(b) != want || filepath.Dir(path) != dir || !name.MatchString(filepath.Base(path)) {
			t.Errorf("%q: %s has %s, %v", query, path, b, err)
		}
		for _, p := range []string{dir, path} {
			if fi, err := os.Stat(p); err != nil || fi.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s: %v, %v", p, fi, err)
			}
		}
	}
	if all, err := os.ReadDir(dir); len(all) != 3 {
		t.Errorf("three checkpoints left %v, %v", all, err)
	}
}

func TestCheckpoint_ErrorsLeaveNoFiles(t *testing.T) {
	for name, c := range map[string]struct {
		path     string
		err      error
		code     int
		wantBody string
	}{
		"no pod":           {"default/other/main", nil, 404, `pod "other" not found`},
		"no container":     {"default/web/other", nil, 404, `container "other" does not exist`},
		"no number":        {"default/web/main?timeout=1m", nil, 404, "a number of seconds"},
		"negative timeout": {"default/web/main?timeout=-1", nil, 500, "is negative"},
		"not running":      {"default/web/slow", nil, 500, "checkpointing of default/web/slow failed"},
		"containerd 1":     {"default/web/main", status.Error(codes.Unimplemented, "unknown method"), 500, "containerd 2.0 or newer"},
		"no criu":          {"default/web/main", status.Error(codes.Unknown, "criu binary not found in shim path"), 500, "apt-get install criu"},
		"too slow":         {"default/web/main", status.Error(codes.DeadlineExceeded, "late"), 500, "?timeout="},
	} {
		n := newNode(t)
		n.allowed["apiserver/create/checkpoint"] = true
		n.rt.checkpoint = func(ctx context.Context, r *runtimeapi.CheckpointContainerRequest) error {
			if err := writeReadableArchive(ctx, r); err != nil {
				return err
			}
			return c.err
		}
		if code, body := n.do(n.apiserver(), http.MethodPost, "/checkpoint/"+c.path); code != c.code || !strings.Contains(body, c.wantBody) {
			t.Errorf("%s: %d %s", name, code, body)
		}
		if left, _ := os.ReadDir(filepath.Join(n.srv.cfg.StateDir, Checkpoints)); len(left) > 0 {
			t.Errorf("%s: left %v", name, left)
		}
	}
}

// If the call were canceled, containerd would leave the container frozen.
func TestCheckpoint_SurvivesClientDisconnect(t *testing.T) {
	n := newNode(t)
	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	n.rt.checkpoint = func(ctx context.Context, r *runtimeapi.CheckpointContainerRequest) error {
		disconnect()
		return errors.Join(ctx.Err(), writeReadableArchive(ctx, r))
	}
	w := httptest.NewRecorder()
	n.srv.mux.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/checkpoint/default/web/main", nil))
	if w.Code != http.StatusOK {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

// thawRecorder is a runtime that records which containers it resumes.
type thawRecorder struct {
	Pods
	*fakeRuntime
	thawed []string
}

func (r *thawRecorder) Runtime() internalapi.RuntimeService { return r }

func (r *thawRecorder) Thaw(_ context.Context, id string) error {
	r.thawed = append(r.thawed, id)
	return nil
}

func TestCheckpoint_ThawsAfterRestart(t *testing.T) {
	n := newNode(t)
	dir := filepath.Join(t.TempDir(), Checkpoints)
	if _, err := makeWorkDir(dir, "c2"); err != nil {
		t.Fatal(err)
	}
	rt := &thawRecorder{fakeRuntime: n.rt}
	next := &Server{cfg: Config{StateDir: filepath.Dir(dir), Pods: rt}, log: n.srv.log, checkpointing: make(chan struct{}, 1)}
	next.cleanUpCheckpoints(t.Context())
	if left, err := os.ReadDir(dir); len(rt.thawed) != 1 || rt.thawed[0] != "c2" || len(left) > 0 {
		t.Errorf("thawed %v; left are %v, %v", rt.thawed, left, err)
	}
}
