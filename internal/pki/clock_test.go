package pki

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"
)

// A host boots with a very wrong clock, which is corrected soon afterwards.
func TestEnsureHost_RecoversAfterClockIsCorrected(t *testing.T) {
	for _, c := range []struct {
		name  string
		age   time.Duration // age of the cluster
		wrong time.Duration
		kept  bool // whether the certificates are kept under the wrong clock
	}{
		{"young cluster, the year 2024", 0, -2 * LeafLifetime, true},
		{"old cluster, two months behind", 3 * LeafLifetime, -60 * 24 * time.Hour, true},
		{"old cluster, two years behind", 3 * LeafLifetime, -2 * LeafLifetime, false},
		{"two months ahead", LeafLifetime, 60 * 24 * time.Hour, true},
		{"a year ahead", LeafLifetime, LeafLifetime, false},
		{"five years ahead", LeafLifetime, 5 * LeafLifetime, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := time.Now()
			first, err := FirstGeneration(now.Add(-c.age))
			if err != nil {
				t.Fatal(err)
			}
			d := Dir(t.TempDir())
			mustAdoptGenerations(t, d, []Generation{first})
			h := Host{Name: "a", ID: "0123", ServiceIP: net.ParseIP("10.96.0.1")}
			if _, err := EnsureHost(d, h, now); err != nil {
				t.Fatal(err)
			}
			made, err := EnsureHost(d, h, now.Add(c.wrong))
			if err != nil || c.kept != (len(made) == 0) {
				t.Errorf("under the wrong clock: got reissued %v, %v, want kept=%t", made, err, c.kept)
			}
			if _, err := EnsureHost(d, h, now); err != nil {
				t.Fatal(err)
			}
			for _, w := range h.certSpecs() {
				b, err := os.ReadFile(d.keyPairFiles(w.name).Cert)
				if err != nil {
					t.Fatal(err)
				}
				x, err := ParseCert(b)
				if err != nil || now.Before(x.NotBefore) || x.NotAfter.Sub(now) < renewBefore {
					t.Errorf("%s: valid from %v to %v after the clock was set, %v", w.name, x.NotBefore, x.NotAfter, err)
				}
			}
		})
	}
}

func TestEnsureHost_ExpiringCA(t *testing.T) {
	d, h := newDir(t)
	files := func() string {
		var all string
		for _, w := range h.certSpecs() {
			b, err := os.ReadFile(d.keyPairFiles(w.name).Cert)
			if err != nil {
				t.Fatal(err)
			}
			all += string(b)
		}
		return all
	}
	// A certificate cannot outlive its CA, so repeated renewal in the CA's last weeks would gain nothing.
	late := time.Now().Add(AuthorityLifetime - 13*24*time.Hour)
	if made, err := EnsureHost(d, h, late); err != nil || len(made) != 6 {
		t.Fatalf("got issued %v, %v, want 6 certificates", made, err)
	}
	if made, err := EnsureHost(d, h, late.Add(time.Hour)); err != nil || len(made) != 0 {
		t.Errorf("an hour later: got reissued %v, %v, want none", made, err)
	}
	before := files()
	if made, err := EnsureHost(d, h, late.Add(14*24*time.Hour)); !errors.Is(err, ErrEnded) || len(made) != 0 {
		t.Errorf("after the CA expired: got reissued %v, %v, want none and ErrEnded", made, err)
	}
	if files() != before {
		t.Error("certificates were changed")
	}
}

// The cluster was powered off from its fifth year to its eleventh.
func TestPeerCertificate_UsableAfterCAExpiry(t *testing.T) {
	d, h := newDir(t)
	now := time.Now()
	if _, err := EnsureHost(d, h, now.AddDate(5, 0, 0)); err != nil {
		t.Fatal(err)
	}
	back := now.AddDate(11, 0, 0)
	if made, err := EnsureHost(d, h, back); !errors.Is(err, ErrEnded) || len(made) != 1 || made[0] != "peer" {
		t.Fatalf("got reissued %v, %v, want only the peer certificate and ErrEnded", made, err)
	}
	if made, _ := EnsureHost(d, h, back.Add(time.Minute)); len(made) != 0 {
		t.Errorf("a minute later: got reissued %v, want none", made)
	}
	chain, err := os.ReadFile(d.Peer().Cert)
	if err != nil {
		t.Fatal(err)
	}
	roots, err := os.ReadFile(d.PeerCACert())
	if err != nil {
		t.Fatal(err)
	}
	ca, err := ParseCert(roots)
	if err != nil {
		t.Fatal(err)
	}
	if err := verifyChain(chain, roots, Within(ca, back)); err != nil {
		t.Error(err)
	}
}
