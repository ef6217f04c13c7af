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

// failedJoin returns the state of a host whose join failed after it had stored cert.
func failedJoin(t *testing.T, cert []byte) Paths {
	t.Helper()
	p := Paths{t.TempDir()}
	must(t, os.Mkdir(filepath.Dir(p.ClientCert()), 0o700))
	must(t, p.markJoinStarted())
	must(t, os.WriteFile(p.ClientCert(), cert, 0o600))
	return p
}

func TestJoinCompleted_LongAfterAFailedJoin(t *testing.T) {
	p := failedJoin(t, newFakeAPI(t).clientPair(t, "n1", time.Now(), time.Hour))
	must(t, os.Chtimes(p.incompleteJoinMarker(), time.Time{}, time.Now().AddDate(0, -1, 0)))
	if !p.JoinCompleted() {
		t.Error("a host that has been a node for a month counts as new")
	}
}

func TestJoinCompleted_AfterAnInterruptedRenewal(t *testing.T) {
	api := newFakeAPI(t)
	p := failedJoin(t, api.clientPair(t, "n1", time.Now().Add(-2*time.Minute), time.Minute))
	must(t, p.markJoinStarted())
	must(t, os.WriteFile(p.ClientCert(), api.clientPair(t, "n1", time.Now(), time.Hour), 0o600))
	if !p.JoinCompleted() {
		t.Error("a node counts as new again after it has renewed its certificate")
	}
}
