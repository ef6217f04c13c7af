package poweroff

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	format = 1

	keyPrefix = "/tripod/poweroff/"
	pauseKey  = keyPrefix + "pause" // a pauseRecord, whose format applies to all three keys
	hostsKey  = keyPrefix + "hosts" // bootIDs
	waitKey   = keyPrefix + "wait"  // a waitRecord

	powerOnFileName = "power-on.json"
)

type pauseRecord struct {
	Format  int    `json:"format"`
	Cluster uint64 `json:"cluster"`
	// PoweredOn is set once a peer has booted after the power-off. Only then may the leader start hosts.
	PoweredOn bool `json:"poweredOn,omitempty"`
}

// waitRecord is the leader's progress in waiting for the hosts.
type waitRecord struct {
	// Elapsed counts only the time during which the cluster had a leader.
	Elapsed time.Duration `json:"elapsed"`
	Missing string        `json:"missing,omitempty"`
}

// powerOnFile is what a peer needs at its next boot.
type powerOnFile struct {
	Format int `json:"format"`
	// Cluster is 0 if the peer had not loaded its store.
	Cluster uint64 `json:"cluster"`
	BootID  string `json:"bootID"`
	// Replicated is set if the store has the pause too.
	Replicated bool    `json:"replicated,omitempty"`
	Hosts      bootIDs `json:"hosts"`
	// Peers is the result of sealTargets for the other peers.
	Peers []byte `json:"peers,omitempty"`
}

// pauseStore keeps the pause in the store and in this peer's file.
type pauseStore struct {
	records   records.Store
	clusterID func() uint64
	path      string
	bootID    string

	changing sync.Mutex
	file     atomic.Pointer[powerOnFile] // nil if there is none
}

func openPauseStore(cfg Config) *pauseStore {
	s := &pauseStore{records: cfg.Records, clusterID: cfg.ClusterID, path: filepath.Join(cfg.StateDir, powerOnFileName), bootID: cfg.Boot.ID}
	var file powerOnFile
	data, err := os.ReadFile(s.path)
	if err == nil {
		err = json.Unmarshal(data, &file)
	}
	if err == nil && file.Format == format {
		s.file.Store(&file)
	} else if !errors.Is(err, fs.ErrNotExist) {
		cfg.Log.Warn("ignoring a file that is damaged or from a later release", "path", s.path, "err", err)
	}
	return s
}

// read returns the record in the local replica. It is not valid if it is missing, damaged or restored from a snapshot.
func (s *pauseStore) read() (record pauseRecord, version records.Version, valid bool) {
	version, err := s.records.Get(pauseKey, &record)
	return record, version, err == nil && version.Revision != 0 && record.Cluster == s.clusterID()
}

func (s *pauseStore) active() bool {
	_, _, valid := s.read()
	return valid || s.file.Load() != nil
}

// expected returns the hosts that an active pause waits for.
func (s *pauseStore) expected() (hosts bootIDs) {
	if _, _, valid := s.read(); valid {
		_, _ = s.records.Get(hostsKey, &hosts) // With a damaged list, the pause ends early.
	} else if file := s.file.Load(); file != nil {
		hosts = file.Hosts
	}
	return hosts
}

func (s *pauseStore) wait() (wait waitRecord) {
	_, _ = s.records.Get(waitKey, &wait) // The leader overwrites a damaged record.
	return wait
}

func (s *pauseStore) write(ctx context.Context, values map[string]any, guards ...records.Version) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return s.records.Write(ctx, values, guards...)
}

func (s *pauseStore) writeRecord(ctx context.Context, hosts bootIDs, poweredOn bool, guards ...records.Version) error {
	record := pauseRecord{Format: format, Cluster: s.clusterID(), PoweredOn: poweredOn}
	return s.write(ctx, map[string]any{pauseKey: record, hostsKey: hosts, waitKey: nil}, guards...)
}

func (s *pauseStore) deleteRecord(ctx context.Context, guards ...records.Version) error {
	return s.write(ctx, map[string]any{pauseKey: nil, hostsKey: nil, waitKey: nil}, guards...)
}

// begin starts the pause. It succeeds without a quorum.
func (s *pauseStore) begin(ctx context.Context, hosts bootIDs, sealedPeers []byte) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	file := &powerOnFile{Format: format, Cluster: s.clusterID(), BootID: s.bootID, Hosts: hosts, Peers: sealedPeers}
	if earlier := s.file.Load(); earlier != nil && sealedPeers == nil {
		file.Peers = earlier.Peers // A peer that has just started cannot read the Machines.
	}
	file.Replicated = file.Cluster != 0 && s.writeRecord(ctx, hosts, false) == nil
	s.file.Store(file)
	data, err := json.Marshal(file)
	if err == nil {
		err = atomicfile.Write(s.path, bytes.NewReader(data), 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the state for the power-on: %w", err)
	}
	return nil
}

// publishPowerOn records that this peer has booted with the given file. The local replica must be current.
func (s *pauseStore) publishPowerOn(ctx context.Context, file *powerOnFile) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	record, version, valid := s.read()
	restored := file.Cluster != 0 && file.Cluster != s.clusterID()
	ended := file.Replicated && !valid
	if s.file.Load() != file || restored || ended || valid && record.PoweredOn {
		return nil
	}
	return s.writeRecord(ctx, s.expected(), true, version)
}

// removeFile removes the given file, unless another power-off has replaced it.
func (s *pauseStore) removeFile(file *powerOnFile) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	if !s.file.CompareAndSwap(file, nil) {
		return nil
	}
	return os.RemoveAll(s.path)
}

func (s *pauseStore) end(ctx context.Context) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	if !s.active() {
		return nil
	}
	s.file.Store(nil)
	return errors.Join(os.RemoveAll(s.path), s.deleteRecord(ctx))
}
