package main

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/upgrade"
)

func TestRestore_CancelsRestoredUpgrade(t *testing.T) {
	restored := []string{"the cluster has been restored or recovered since the upgrade began: run `controld upgrade cancel`"}
	for name, c := range map[string]struct {
		stopped              []string
		refused, wantRequest bool
	}{
		"not stopped":            {},
		"stopped by a failure":   {stopped: []string{"host2 did not return"}},
		"stopped by the restore": {stopped: restored, wantRequest: true},
		"cancellation refused":   {stopped: restored, refused: true, wantRequest: true},
	} {
		var requested atomic.Bool
		mux := http.NewServeMux()
		mux.HandleFunc("GET /v1/upgrade", func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(upgrade.CompactProgress{Plan: upgrade.Plan{Stopped: c.stopped}})
		})
		mux.HandleFunc("POST /v1/upgrade/cancel", func(w http.ResponseWriter, _ *http.Request) {
			requested.Store(true)
			if c.refused {
				http.Error(w, "no quorum", http.StatusServiceUnavailable)
				return
			}
			fmt.Fprint(w, "{}")
		})
		socket := filepath.Join(t.TempDir(), "s")
		listener, err := net.Listen("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: mux}
		go func() { _ = server.Serve(listener) }()
		t.Cleanup(func() { _ = server.Close() })

		var out strings.Builder
		err = cancelRestoredUpgrade(t.Context(), peer.NewAdmin(socket), &out)
		announced := strings.Contains(out.String(), "is cancelled")
		if requested.Load() != c.wantRequest || (err != nil) != c.refused || announced != (c.wantRequest && !c.refused) {
			t.Errorf("%s: got request=%t, %v and the output %q, want request=%t and error=%t", name, requested.Load(), err, out.String(), c.wantRequest, c.refused)
		}
	}
}
