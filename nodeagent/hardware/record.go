package hardware

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

// Files in a pod's directory.
const (
	recordFile = "hardware.json"
	// pinScopeFile contains a pinScope, so that noded can unpin the pod's containers after the policy is disabled.
	pinScopeFile = "pinned"
)

// allocationRecord is the checkpoint of a pod's allocations. Values in Part.records are replaced, never modified.
type allocationRecord struct {
	Grants  []placement.Grant `json:"grants"` // in the order in which the containers start
	Answers []allocateResult  `json:"answers,omitempty"`
}

// allocateResult is a plugin's Allocate response for one container. Allocate is called once per boot.
type allocateResult struct {
	Container string `json:"container"`
	Resource  string `json:"resource"`
	Response  []byte `json:"response"` // a ContainerAllocateResponse in protobuf's wire format
	PreStart  bool   `json:"preStart,omitempty"`
	Boot      string `json:"boot"` // the boot ID at the time of the call
}

func (r allocationRecord) forContainer(container string) placement.Grant {
	if i := slices.IndexFunc(r.Grants, func(g placement.Grant) bool { return g.Container == container }); i >= 0 {
		return r.Grants[i]
	}
	return placement.Grant{}
}

// deviceIDs returns the devices that the result applies to.
func (r allocationRecord) deviceIDs(a allocateResult) []string {
	return placement.DeviceIDs(r.forContainer(a.Container).Devices[a.Resource])
}

func (r allocationRecord) hasCPUs() bool {
	return slices.ContainsFunc(r.Grants, func(g placement.Grant) bool { return len(g.CPUs) > 0 })
}

func (r allocationRecord) hasMemory() bool {
	return slices.ContainsFunc(r.Grants, func(g placement.Grant) bool { return g.Nodes != 0 })
}

func (p *Part) podFilePath(uid types.UID, name string) string {
	return filepath.Join(p.cfg.Dir, string(uid), name)
}

func (p *Part) loadRecords() {
	entries, err := os.ReadDir(p.cfg.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		p.cfg.Log.Warn("cannot read the pods' device, CPU and memory allocations", "err", err)
	}
	for _, e := range entries {
		if uid := types.UID(e.Name()); e.IsDir() {
			if err := p.restorePodRecord(uid); err != nil {
				p.cfg.Log.Warn("cannot restore a pod's device, CPU and memory allocations, so they may be given to another pod: delete the pod", "uid", uid, "err", err)
			}
		}
	}
}

func (p *Part) restorePodRecord(uid types.UID) error {
	if b, err := os.ReadFile(p.podFilePath(uid, pinScopeFile)); err == nil {
		p.pinScopeByPod[uid] = cmp.Or(pinScope(b), pinCPUs)
	}
	b, err := os.ReadFile(p.podFilePath(uid, recordFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var r allocationRecord
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err != nil {
		return err
	}
	var keptAll bool
	r.Grants, keptAll = p.cfg.Host.Revalidate(r.Grants)
	p.records[uid] = r
	if keptAll {
		return nil
	}
	p.cfg.Log.Info("a pod lost its exclusive CPUs or memory because the policy or the hardware changed", "uid", uid)
	return p.writeRecordFile(uid, r) // otherwise, reverting the policy would restore resources that another pod has by then
}

func (p *Part) writeRecordFile(uid types.UID, r allocationRecord) error {
	path := p.podFilePath(uid, recordFile)
	b, err := json.Marshal(r)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o750)
	}
	if err == nil {
		err = atomicfile.Write(path, bytes.NewReader(b), 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the pod's allocations: %w", err)
	}
	return nil
}

// saveRecord stores the pod's record on disk and then in memory.
func (p *Part) saveRecord(uid types.UID, r allocationRecord) error {
	if err := p.writeRecordFile(uid, r); err != nil {
		return err
	}
	p.updateRecords(func() { p.records[uid] = r })
	return nil
}

// removePodFiles deletes a pod's files. It first writes an empty record durably, because a record that reappeared after a power
// failure would list resources of another pod. A full disk does not block the pod's termination.
func (p *Part) removePodFiles(uid types.UID, recorded bool) error {
	if recorded {
		if err := p.writeRecordFile(uid, allocationRecord{}); err != nil {
			p.cfg.Log.Warn("cannot clear a pod's allocations durably; removing them without fsync", "uid", uid, "err", err)
		}
	}
	for _, name := range []string{recordFile, pinScopeFile} {
		if err := os.Remove(p.podFilePath(uid, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("release the pod's allocations: %w", err)
		}
	}
	return nil
}
