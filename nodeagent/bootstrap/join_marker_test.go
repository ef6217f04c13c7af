package bootstrap

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestJoinCompleted(t *testing.T) {
	api := newFakeAPI(t)
	valid := api.clientPair(t, "n1", time.Now(), time.Hour)
	for name, tc := range map[string]struct {
		cert             []byte
		joinFailed, want bool
	}{
		"a new host":                         {nil, false, false},
		"a node of an earlier release":       {valid, false, true},
		"a failed join":                      {valid, true, false},
		"a failed join, certificate expired": {api.clientPair(t, "n1", time.Now().Add(-2*time.Minute), time.Minute), true, true},
		"a failed join, certificate damaged": {[]byte("damaged"), true, true},
	} {
		p := Paths{t.TempDir()}
		must(t, os.Mkdir(filepath.Dir(p.ClientCert()), 0o700))
		if tc.joinFailed {
			must(t, p.markJoinStarted())
		}
		if tc.cert != nil {
			must(t, os.WriteFile(p.ClientCert(), tc.cert, 0o600))
		}
		if got := p.JoinCompleted(); got != tc.want {
			t.Errorf("%s: got %t, want %t", name, got, tc.want)
		}
	}
}
