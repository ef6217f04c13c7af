package dra

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// claimRecord is the checkpoint of a claim that drivers may have prepared on this node. It is immutable once shared: updates
// replace it with a clone.
type claimRecord struct {
	Namespace string    `json:"namespace"`
	Name      string    `json:"name"`
	UID       types.UID `json:"uid"`
	// Allocated lists the allocated devices, to distinguish this allocation from a later one.
	Allocated []string `json:"allocated"`
	// Pods lists the pods that use the claim. The last pod stays until all drivers have unprepared it.
	Pods []types.UID `json:"pods"`
	// Leaving is set if drivers may have been asked to unprepare the claim.
	Leaving bool `json:"leaving,omitempty"`
	// Drivers holds the drivers that may have state for the claim, by name.
	Drivers map[string]prepareResult `json:"drivers"`
}

// prepareResult is a driver's result for a claim. Boot is empty until the driver has prepared the claim.
type prepareResult struct {
	Boot    string   `json:"boot,omitempty"` // the boot ID at the time of preparation
	Devices []device `json:"devices,omitempty"`
	// SkipPrepare and SkipUnprepare are set if all of the driver's devices in the claim name that call in skipNodeOperations.
	SkipPrepare   bool `json:"skipPrepare,omitempty"`
	SkipUnprepare bool `json:"skipUnprepare,omitempty"`
}

type device struct {
	Pool     string   `json:"pool"`
	Name     string   `json:"name"`
	Share    *string  `json:"share,omitempty"`
	Requests []string `json:"requests,omitempty"` // the claim's requests that the device satisfies; empty means all
	CDI      []string `json:"cdi,omitempty"`
}

// newClaimRecord returns the record of an allocated claim, without pods.
func newClaimRecord(claim *resourceapi.ResourceClaim) *claimRecord {
	r := &claimRecord{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID, Drivers: map[string]prepareResult{}}
	for _, d := range claim.Status.Allocation.Devices.Results {
		others, hasOthers := r.Drivers[d.Driver]
		r.Drivers[d.Driver] = prepareResult{
			SkipPrepare:   skips(d.SkipNodeOperations, resourceapi.SkipNodeOperationNodePrepareResources) && (!hasOthers || others.SkipPrepare),
			SkipUnprepare: skips(d.SkipNodeOperations, resourceapi.SkipNodeOperationNodeUnprepareResources) && (!hasOthers || others.SkipUnprepare),
		}
		id := []string{d.Request, d.Driver, d.Pool, d.Device}
		if d.ShareID != nil {
			id = append(id, string(*d.ShareID))
		}
		r.Allocated = append(r.Allocated, strings.Join(id, " "))
	}
	slices.Sort(r.Allocated)
	return r
}

func skips(skipped []resourceapi.SkipNodeOperation, call resourceapi.SkipNodeOperation) bool {
	return slices.Contains(skipped, call) || slices.Contains(skipped, resourceapi.SkipNodeOperationAll)
}

func (r *claimRecord) key() types.NamespacedName {
	return types.NamespacedName{Namespace: r.Namespace, Name: r.Name}
}

func (r *claimRecord) clone() *claimRecord {
	c := *r
	c.Pods, c.Drivers = slices.Clone(r.Pods), maps.Clone(r.Drivers)
	return &c
}

// pendingDrivers returns the drivers that must still prepare the claim in this boot.
func (r *claimRecord) pendingDrivers(boot string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Drivers)), func(name string) bool {
		return r.Drivers[name].SkipPrepare || r.Drivers[name].Boot == boot
	})
}

// preparedFor reports whether the pod's containers can use the claim's devices. r may be nil.
func (r *claimRecord) preparedFor(pod types.UID, boot string) bool {
	return r != nil && !r.Leaving && slices.Contains(r.Pods, pod) && len(r.pendingDrivers(boot)) == 0
}

// addPodToClaimRecord returns the claim's record with pod added. fresh reflects the claim in the API. existing is this node's record
// of the same name, or nil.
func addPodToClaimRecord(existing, fresh *claimRecord, pod types.UID) (*claimRecord, error) {
	switch {
	case existing == nil:
		existing = fresh
	case existing.UID != fresh.UID: // upstream's tests match this message
		return nil, fmt.Errorf("old ResourceClaim with same name %s and different UID %s still exists on this node, for pod %s: its drivers must unprepare it first", existing.Name, existing.UID, existing.Pods[0])
	case !slices.Equal(existing.Allocated, fresh.Allocated):
		return nil, fmt.Errorf("ResourceClaim %s is now allocated different devices than those that pod %s still holds: its drivers must unprepare them first", existing.Name, existing.Pods[0])
	case existing.Leaving && !slices.Contains(existing.Pods, pod):
		return nil, fmt.Errorf("ResourceClaim %s is being unprepared for pod %s", existing.Name, existing.Pods[0])
	case existing.Leaving: // the same pod is starting again
		existing = fresh
	}
	r := existing.clone()
	if !slices.Contains(r.Pods, pod) {
		r.Pods = append(r.Pods, pod)
	}
	return r, nil
}

// checkpointDir is a directory with one file per record.
type checkpointDir string

func (f checkpointDir) path(r *claimRecord) string {
	return filepath.Join(string(f), string(r.UID)+".json")
}

// read returns all records. It skips damaged files, so that they do not affect other pods.
func (f checkpointDir) read(log *slog.Logger) (map[types.NamespacedName]*claimRecord, error) {
	out := map[types.NamespacedName]*claimRecord{}
	entries, err := os.ReadDir(string(f))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read ResourceClaim checkpoints: %w", err)
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".json" { // an incomplete temporary file
			continue
		}
		path, r := filepath.Join(string(f), e.Name()), &claimRecord{}
		b, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(b, r)
		}
		if err == nil && (len(r.Pods) == 0 || r.Drivers == nil) {
			err = errors.New("the checkpoint lists no pods or no drivers")
		}
		if err != nil {
			log.Warn("a ResourceClaim checkpoint is damaged: its driver will not unprepare the claim unless a pod still uses it; delete the file", "path", path, "err", err)
			continue
		}
		out[r.key()] = r
	}
	return out, nil
}

func (f checkpointDir) write(r *claimRecord) error {
	b, err := json.Marshal(r)
	if err == nil {
		err = os.MkdirAll(string(f), 0o700)
	}
	if err == nil {
		err = atomicfile.Write(f.path(r), bytes.NewReader(b), 0o600)
	}
	if err != nil {
		return fmt.Errorf("checkpoint ResourceClaim %s: %w", r.Name, err)
	}
	return nil
}

// remove deletes a record's file durably. If the file reappeared after a power failure, it would conflict with a later
// claim of the same name.
func (f checkpointDir) remove(r *claimRecord) error {
	dir, err := os.Open(string(f))
	if err == nil {
		defer dir.Close()
		if err = os.Remove(f.path(r)); err == nil {
			err = dir.Sync()
		}
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove the checkpoint of ResourceClaim %s: %w", r.Name, err)
	}
	return nil
}
