package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

func TestNotRunningError_ReportsCause(t *testing.T) {
	emptyDir, peerDir := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(peerDir, "peer.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		dir, last string
		err       error
		want      string
	}{
		"a wrong configuration":  {peerDir, "", errors.New("controld.yaml: unknown field"), "unknown field"},
		"no peer":                {emptyDir, "of an earlier life", nil, "controld join"},
		"state disk not mounted": {emptyDir, "", nil, "the disk that belongs in " + emptyDir + " is not mounted"},
		"it fails":               {peerDir, "run: open ca.key: permission denied", nil, "run: open ca.key: permission denied\n"},
		"it was stopped":         {peerDir, "", nil, "systemctl enable --now controld"},
	} {
		err := notRunningError(func() (peer.Config, error) { return peer.Config{StateDir: c.dir}, c.err }, func() string { return c.last })
		if !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "earlier life") {
			t.Errorf("%s: got %v, want %q and no stale journal message", name, err, c.want)
		}
	}
}
