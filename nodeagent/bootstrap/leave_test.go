package bootstrap

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
)

func TestReportStopped_MarksOnlyThisHostsNodeNotReady(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	if err := s.join(t); err != nil {
		t.Fatal(err)
	}
	boot, err := os.ReadFile(bootIDFile)
	if err != nil {
		t.Fatal(err)
	}
	var patch atomic.Value
	s.api.mu.Lock()
	s.api.observe = func(r *http.Request) {
		if r.Method == http.MethodPatch && r.URL.Path == "/api/v1/nodes/n1/status" {
			b, _ := io.ReadAll(r.Body)
			patch.Store(string(b))
		}
	}
	s.api.mu.Unlock()
	for bootID, want := range map[string]bool{string(bytes.TrimSpace(boot)): true, "of the host that this one was cloned from": false} {
		patch.Store("")
		s.api.mu.Lock()
		s.api.node = &v1.Node{Status: v1.NodeStatus{NodeInfo: v1.NodeSystemInfo{BootID: bootID}}}
		s.api.mu.Unlock()
		if err := ReportStopped(t.Context(), Paths{s.o.Root}); err != nil {
			t.Fatal(err)
		}
		if got := patch.Load().(string); strings.Contains(got, `"type":"Ready","status":"False"`) != want {
			t.Errorf("boot ID %s: got the patch %q, want Ready=False: %v", bootID, got, want)
		}
	}
}

func TestRetryOnNodeNameConflict_WaitsForStoppedNode(t *testing.T) {
	for _, c := range []struct {
		reason     string
		deniedFor  time.Duration
		wantDenied bool
		within     time.Duration
	}{
		{"NodeNameTaken", 50 * time.Second, false, time.Minute},
		{"NodeNameTaken", time.Hour, true, approvalTimeout},
		{"Other", time.Hour, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := retryOnNodeNameConflict(t.Context(), func() {}, func() ([]byte, error) {
				if time.Since(began) < c.deniedFor {
					return nil, fmt.Errorf("%w: %s", ErrDenied, c.reason)
				}
				return nil, nil
			})
			if errors.Is(err, ErrDenied) != c.wantDenied || time.Since(began) > c.within {
				t.Errorf("%s for %v: got %v after %v, want denied %v within %v", c.reason, c.deniedFor, err, time.Since(began), c.wantDenied, c.within)
			}
		})
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestJoin_RetriesNameConflictOnlyWithForce(t *testing.T) {
	t.Parallel()
	for _, force := range []bool{true, false} {
		s := newSite(t)
		s.api.denyTokens = "NodeNameTaken"
		ctx, cancel := context.WithCancel(t.Context())
		s.o.Force, s.o.Out = force, writerFunc(func(p []byte) (int, error) {
			if bytes.Contains(p, []byte("still counts as Ready")) {
				cancel()
			}
			return len(p), nil
		})
		err := Join(ctx, s.o)
		if waited := ctx.Err() != nil; waited != force || !errors.Is(err, ErrDenied) {
			t.Errorf("force %t: got %v, waited: %t; want a refusal, and a wait only with force", force, err, waited)
		}
		cancel()
	}
}
