// Package clusterversion reads the Kubernetes minor version that a cluster serves. A newer controld emulates that version.
package clusterversion

import (
	"encoding/json"
	"fmt"

	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// Key holds the Record.
	Key = "/tripod/kubernetes/version"
	// Format is the format of the Record.
	Format = 1
)

// Record is the cluster's version, and the progress of the last change to it.
type Record struct {
	Format int               `json:"format"`
	Minor  kubeversion.Minor `json:"minor"`
	// Finishing is true until all peers serve Minor and the stored objects are migrated.
	Finishing bool `json:"finishing,omitempty"`
	// StorageVersions has the storage version hash of each RESOURCE.GROUP from before the change, while Finishing is true.
	StorageVersions map[string]string `json:"storageVersions,omitempty"`
}

// Read returns the record in the local store.
func Read(s records.Store) (Record, records.Version, error) {
	r := Record{Format: Format, Minor: kubeversion.Unrecorded}
	version, err := s.Get(Key, &r)
	if err != nil {
		return r, version, err
	}
	return r, version, r.checkFormat()
}

func (r Record) checkFormat() error {
	if r.Format > Format {
		return fmt.Errorf("%s has format %d, but this release reads only format %d: install the release that wrote it", Key, r.Format, Format)
	}
	return nil
}

// Check returns an error if this program cannot serve the data in a store.
func Check(s records.Store) error {
	r, _, err := Read(s)
	if err != nil {
		return err
	}
	return kubeversion.CheckPeer(kubeversion.Built, r.Minor)
}

// CheckValue is like Check for the value of Key, which is empty if there is no record.
func CheckValue(value []byte) error {
	r := Record{Minor: kubeversion.Unrecorded}
	if err := json.Unmarshal(value, &r); err != nil && len(value) > 0 {
		return fmt.Errorf("%s is damaged: %w", Key, err)
	}
	if err := r.checkFormat(); err != nil {
		return err
	}
	return kubeversion.CheckPeer(kubeversion.Built, r.Minor)
}

// CheckJoin returns an error if a host must not become a peer. declared is its Kubernetes version.
func CheckJoin(s records.Store, declared string) error {
	r, _, err := Read(s)
	if err != nil {
		return err
	}
	joining, err := kubeversion.Parse(declared)
	if err != nil {
		return err
	}
	if err := kubeversion.CheckPeer(joining, r.Minor); err != nil {
		return err
	}
	// The nodes may already have this peer's version, and must not be ahead of any peer.
	if joining < kubeversion.Built {
		return fmt.Errorf("this host's controld is too old for peers that emulate Kubernetes %s: install the peers' version", r.Minor)
	}
	return nil
}
