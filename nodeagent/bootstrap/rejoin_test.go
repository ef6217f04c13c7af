package bootstrap

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// An operator fixes noded.yaml and runs the same join command again.
func TestJoin_RestartsNodedOnConfigChange(t *testing.T) {
	s := newSite(t)
	if err := s.join(t); err != nil {
		t.Fatal(err)
	}
	changed := []string{"labels"}
	s.o.Running = func(context.Context) (Running, error) { return Running{Changed: changed}, nil }
	for _, want := range []bool{true, false} {
		s.host.ctl = nil
		if err := s.join(t); err != nil {
			t.Fatal(err)
		}
		if got := slices.Contains(s.host.ctl, "restart noded.service"); got != want {
			t.Errorf("changed %v: systemctl calls %q", changed, s.host.ctl)
		}
		changed = nil
	}
	if !strings.Contains(s.out.String(), "another configuration (labels)") {
		t.Errorf("output does not explain the restart:\n%s", s.out.String())
	}
}

func TestJoin_ReportsRegistrationError(t *testing.T) {
	s := newSite(t)
	s.host.onStart = nil
	s.o.ReadyTimeout = 100 * time.Millisecond
	s.o.Running = func(context.Context) (Running, error) { return Running{Absent: "not allowed to set x"}, nil }
	if err := s.join(t); err == nil || !strings.Contains(err.Error(), "not registered yet: not allowed to set x") {
		t.Errorf("got %v", err)
	}
}

// A power failure or a mistake can damage state files. The join command that the errors suggest repairs them.
func TestJoin_RepairsDamagedFiles(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(Paths) (string, error){
		"empty certificate":   func(p Paths) (string, error) { return p.ClientCert(), os.WriteFile(p.ClientCert(), nil, 0o600) },
		"half a certificate":  func(p Paths) (string, error) { return p.ClientCert(), os.Truncate(p.ClientCert(), 300) },
		"missing CA":          func(p Paths) (string, error) { return p.CA(), os.Remove(p.CA()) },
		"empty CA":            func(p Paths) (string, error) { return p.CA(), os.WriteFile(p.CA(), nil, 0o600) },
		"empty list of peers": func(p Paths) (string, error) { return p.Peers(), os.WriteFile(p.Peers(), nil, 0o600) },
		"no list of peers":    func(p Paths) (string, error) { return p.Peers(), os.Remove(p.Peers()) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			if err := s.join(t); err != nil {
				t.Fatal(err)
			}
			p := Paths{s.o.Root}
			path, err := damage(p)
			if err != nil {
				t.Fatal(err)
			}
			_, client := p.LoadClient()
			_, _, ca := p.LoadCA()
			for _, err := range []error{client, ca} {
				if err != nil && (!strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "noded join TOKEN@HOST")) {
					t.Errorf("does not name the file and the next step: %v", err)
				}
			}
			if (client != nil) != (path == p.ClientCert()) || (ca != nil) != (path == p.CA()) {
				t.Errorf("got certificate error %v and CA error %v, want an error only for the damaged file", client, ca)
			}
			s.host.ctl = nil
			if err := s.join(t); err != nil {
				t.Fatalf("%v\n%s", err, s.out.String())
			}
			if !strings.Contains(s.out.String(), path) || !slices.Contains(s.host.ctl, "restart noded.service") {
				t.Errorf("systemctl %q\n%s", s.host.ctl, s.out.String())
			}
			if _, err := p.LoadClient(); err != nil {
				t.Error(err)
			}
			if _, _, err := p.LoadCA(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestJoin_MissingCARejectsOtherCluster(t *testing.T) {
	s, other := newSite(t), newSite(t)
	if err := s.join(t); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(Paths{s.o.Root}.CA()); err != nil {
		t.Fatal(err)
	}
	s.o.Token, s.o.Server = other.o.Token, other.o.Server
	if err := s.join(t); err == nil || !strings.Contains(err.Error(), "noded reset") || !strings.Contains(err.Error(), "--force") {
		t.Errorf("got %v", err)
	}
}
