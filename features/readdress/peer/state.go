package peer

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	// StateFile is the name of the history in the state directory.
	StateFile = "readdress.json"
	// formatVersion is the version of StateFile, of PendingEditsFile and of the progress record.
	formatVersion = 1
	maxFileBytes  = 8 << 20
)

// storedState is the content of StateFile.
type storedState struct {
	Version int     `json:"version"`
	History history `json:"history"`
	// Applied holds the IDs of the moves that this peer has applied.
	Applied []string `json:"applied,omitempty"`
	// CopySeenAt is the address at which another host has answered with this peer's Raft ID.
	CopySeenAt string `json:"copySeenAt,omitempty"`
	// VIPCluster is the ID of the restored cluster whose virtual IP this peer has.
	VIPCluster uint64 `json:"vipCluster,omitempty"`
}

func (s storedState) pending() []move { return except(s.History.Moves, s.Applied) }

func (s storedState) applied() []move { return except(s.History.Moves, idsOf(s.pending())) }

// lastApplied returns the newest applied move, or the zero value.
func (s storedState) lastApplied() move { return history{Moves: s.applied()}.last() }

// State is a peer's copy of the history, and its own progress. It is safe for concurrent use.
type State struct {
	dir           string
	identity      peer.Identity // as of the start of this process
	hostAddresses func() ([]netip.Addr, error)
	hasLink       func(address string) bool

	requestMu sync.Mutex // serializes the operator's changes and the application of moves
	writeMu   sync.Mutex // is held during a write, which must not delay Raft's dials

	mu         sync.Mutex
	stored     storedState
	changed    chan struct{} // is closed and replaced when stored changes
	serving    func() bool   // is nil during startup and before a restart
	problem    string
	comparison []health.Warning // the lasting result of compareSettings
}

// Open reads the state of the peer with the given identity.
func Open(stateDir string, identity peer.Identity) (*State, error) {
	s := &State{dir: stateDir, identity: identity, hostAddresses: addressmap.HostAddresses, hasLink: hasLink, changed: make(chan struct{})}
	if err := readVersioned(filepath.Join(stateDir, StateFile), &s.stored); err != nil {
		return nil, fmt.Errorf("%w: if you delete the file, this peer gets the address changes from the other peers", err)
	}
	return s, nil
}

// AlternateAddresses implements raftfsm.Config.AlternateAddresses.
func (s *State) AlternateAddresses(member raftfsm.PeerID, addr string) (alternates []string) {
	host, port, _ := net.SplitHostPort(addr) // The dial reports a malformed address.
	stored := s.get()
	addresses := stored.History.alternates(member.String(), host)
	// Until this peer has returned from a cancelled move, it may need a quorum with others that are still there.
	for _, m := range stored.pending() {
		if t := m.Peers[member.String()]; m.isCancellation() && t.changes() && t.To == host {
			addresses = append(addresses, t.From)
		}
	}
	for _, address := range addresses {
		alternates = append(alternates, net.JoinHostPort(address, port))
	}
	return alternates
}

// Problem says why this peer cannot apply an address change, or returns "".
func (s *State) Problem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem
}

func (s *State) setCondition(serving func() bool, problem string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving, s.problem = serving, problem
}

func (s *State) setComparison(warnings []health.Warning) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.comparison = warnings
}

func (s *State) get() storedState {
	stored, _ := s.watch()
	return stored
}

// watch returns the state, and a channel that is closed at its next change.
func (s *State) watch() (storedState, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stored, s.changed
}

// adopt stores a history if it supersedes the current one.
func (s *State) adopt(h history) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	next := s.get()
	if !h.supersedes(next.History) {
		return nil
	}
	next.History = h.keeping(next.applied())
	return s.store(next)
}

func (s *State) markApplied(moves []move) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	next := s.get()
	applied := append(next.applied(), moves...)
	// Another peer may have removed a plan from the history while this one applied it.
	next.History, next.Applied = next.History.keeping(applied), idsOf(applied)
	return s.store(next)
}

func (s *State) recordVIPCluster(cluster uint64) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	next := s.get()
	next.VIPCluster = cluster
	return s.store(next)
}

func (s *State) recordCopy(address string) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	next := s.get()
	if next.CopySeenAt == address {
		return nil
	}
	next.CopySeenAt = address
	return s.store(next)
}

// store needs writeMu.
func (s *State) store(next storedState) error {
	next.Version = formatVersion
	if err := writeJSON(filepath.Join(s.dir, StateFile), next); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.changed)
	s.stored, s.changed = next, make(chan struct{})
	return nil
}

// readVersioned decodes a JSON file into out, which stays unchanged if the file does not exist.
func readVersioned(path string, out any) error {
	text, err := readRegularFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var header struct{ Version int }
	if json.Unmarshal(text, &header) == nil && header.Version > formatVersion {
		return fmt.Errorf("%s has format version %d, which needs a later release", path, header.Version)
	}
	if err := json.Unmarshal(text, out); err != nil {
		return fmt.Errorf("%s is damaged: %w", path, err)
	}
	return nil
}

// readRegularFile is safe for root to call on a path that the daemon's user controls.
func readRegularFile(path string) ([]byte, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	return io.ReadAll(io.LimitReader(file, maxFileBytes))
}

func writeJSON(path string, value any) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return pki.WriteFile(path, append(text, '\n'), 0o600)
}
