package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// failer is the part of testing.T that rapid.T has too.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

func must(t failer, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v", err)
	}
}

// A peer passes every check with these values of podEvictionWait, and then fails with an error or crashes.
const (
	failingValue  = 13 * time.Second
	crashingValue = 14 * time.Second
)

// site runs real Managers on one store, one step at a time.
type site struct {
	t       failer
	dir     string
	secrets *secretstore.Store
	hosts   []*host
	joined  int
	pool    []string
	legacy  bool
}

// host is a peer with its disk. process is nil while it is stopped.
type host struct {
	*site
	id      peer.Identity
	member  raftfsm.Member
	lines   map[string]string
	process *restarter
	local   *feature.Peer
	// starts has the configuration of each process that got as far as its API server.
	starts []peer.Config
}

func newSite(t failer, outer *testing.T) *site {
	return &site{t: t, dir: outer.TempDir(), secrets: secretstoretest.New(outer)}
}

func (s *site) ClusterID() uint64 { return 1 }

func (s *site) Members() (members []raftfsm.Member) {
	for _, h := range s.hosts {
		members = append(members, h.member)
	}
	return members
}

func (s *site) Status(context.Context) raftfsm.Status {
	status := raftfsm.Status{Leader: s.hosts[0].member.ID}
	for _, h := range s.hosts {
		status.Peers = append(status.Peers, raftfsm.PeerStatus{Member: h.member, Reachable: h.process != nil})
	}
	return status
}

// add creates a stopped peer with the given lines in its file.
func (s *site) add(lines map[string]string) *host {
	s.joined++
	member := raftfsm.Member{ID: raftfsm.PeerID(s.joined), Name: fmt.Sprint("peer", s.joined), Voter: true}
	h := &host{site: s, member: member, id: peer.Identity{ID: member.ID.String(), Name: member.Name}, lines: map[string]string{}}
	must(s.t, os.MkdirAll(h.stateDir(), 0o700))
	must(s.t, peer.WriteIdentity(h.stateDir(), h.id))
	for key, value := range lines {
		h.lines[key] = value
	}
	h.save()
	s.hosts = append(s.hosts, h)
	return h
}

// join adds a peer as `controld join` does.
func (s *site) join(lines map[string]string) *host {
	record, err := s.running()[0].process.Record()
	must(s.t, err)
	h := s.add(lines)
	file, err := siteconfig.ReadHostFile(h.path())
	must(s.t, err)
	must(s.t, siteconfig.WriteState(h.stateDir(), siteconfig.State{Record: record, Baseline: file.Lines().Baseline()}))
	h.start()
	return h
}

func (s *site) running() []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return h.process == nil })
}

func (h *host) stateDir() string { return filepath.Join(h.dir, h.id.Name) }
func (h *host) path() string     { return h.stateDir() + ".yaml" }

func (h *host) save() {
	var text strings.Builder
	fmt.Fprintf(&text, "stateDir: %s\n", h.stateDir())
	for key, value := range h.lines {
		fmt.Fprintf(&text, "%s: %s\n", key, value)
	}
	must(h.t, os.WriteFile(h.path(), []byte(text.String()), 0o600))
}

func (h *host) edit(key, value string) {
	h.lines[key] = value
	h.save()
}

func (h *host) open() *Manager {
	file, err := siteconfig.ReadHostFile(h.path())
	must(h.t, err)
	m, err := Open(file, h.path(), h.id, slog.New(slog.DiscardHandler))
	must(h.t, err)
	h.local = &feature.Peer{Live: feature.NewLiveConfig(m.Config())}
	accept := func(peer.Config) error { return nil }
	m.Connect(Dependencies{
		Secrets: h.secrets, Raft: h.site, Live: h.local.Live, Check: accept, CheckIgnored: accept, CheckNextStart: func() error { return nil },
		Operations: &operations.Registry{Self: h.id.Name, Records: h.secrets.Records, Raft: h.site, Sources: feature.Operations{operation.Reconfigure: m.unfinished}},
		Ready:      func() bool { return true }, HasLeader: func() bool { return true }, Encrypts: func() bool { return !h.legacy },
		SetDefaultPool: func(_ context.Context, addresses []string, onlyIfMissing bool) error {
			if h.pool == nil || !onlyIfMissing {
				h.pool = addresses
			}
			return nil
		},
	})
	return m
}

// start does what systemd does, until the peer serves.
func (h *host) start() {
	h.t.Helper()
	h.process = nil
	for range 8 {
		m := h.open()
		if err := m.Settle(); errors.Is(err, ErrOutdatedStart) {
			continue
		}
		h.starts = append(h.starts, m.Config())
		switch time.Duration(m.Config().PodEvictionWait) {
		case failingValue:
			_ = m.Stopped(errors.New("the API server failed"))
		case crashingValue:
		default:
			must(h.t, m.awaitTrial(context.Background()))
			h.process = &restarter{Manager: m}
			return
		}
	}
	h.t.Fatalf("%s does not come to serve", h.id.Name)
}

// step lets a peer take one step, and reports whether it has nothing left to do.
func (h *host) step() (done bool) {
	h.process.rereadFiles()
	h.process.outdatedSince = time.Time{} // The time for restarts by hand has passed.
	outcome, _ := h.process.step(context.Background())
	if outcome == operations.RestartNow {
		h.start()
	}
	return outcome == operations.Done
}

// converge runs the peers until none of them changes the store or waits.
func (s *site) converge() {
	s.t.Helper()
	for range 30 {
		before, done := s.secrets.Records.Local.Revision(), true
		for _, h := range s.running() {
			done = h.step() && done
		}
		if done && before == s.secrets.Records.Local.Revision() {
			return
		}
	}
	s.t.Fatalf("the peers do not come to rest")
}

func (s *site) startAll() {
	for _, h := range s.hosts {
		h.start()
	}
	s.converge()
}

// secret writes a file of the operator, and returns its path.
func (s *site) secret(name, content string) string {
	path := filepath.Join(s.dir, name)
	must(s.t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// settingsOf returns the settings that lines of a file give.
func (s *site) settingsOf(text string) siteconfig.Settings {
	file, err := siteconfig.ReadHostFile(s.secret("change.yaml", text))
	must(s.t, err)
	return file.Lines().Settings()
}

// config returns what the running process uses.
func (h *host) config() peer.Config {
	config, _ := h.local.CurrentConfig()
	return config
}

func (h *host) content(path string) string {
	text, err := os.ReadFile(path)
	must(h.t, err)
	return string(text)
}
