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

	"github.com/tripod-cluster/tripod/internal/atomicfile"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

// Files in a pod's directory.
const (
	recordFile = "hardware.json"
	// pinnedFile holds a mark: a noded without such a policy sets the pod's containers free.
	pinnedFile = "pinned"
)

// record is what a pod was granted. One that is in Part.records is replaced, never changed.
type record struct {
	Grants  []placement.Grant `json:"grants"` // in the order in which the containers start
	Answers []answer          `json:"answers,omitempty"`
}

// answer is what a plugin said to Allocate for one container. It is asked once in each boot of the host.
type answer struct {
	Container string `json:"container"`
	Resource  string `json:"resource"`
	Response  []byte `json:"response"` // a ContainerAllocateResponse in protobuf's wire format
	PreStart  bool   `json:"preStart,omitempty"`
	Boot      string `json:"boot"` // in which it was asked
}

func (r record) of(container string) placement.Grant {
	if i := slices.IndexFunc(r.Grants, func(g placement.Grant) bool { return g.Container == container }); i >= 0 {
		return r.Grants[i]
	}
	return placement.Grant{}
}

// ids are the devices that an answer is about.
func (r record) ids(a answer) []string {
	return placement.DeviceIDs(r.of(a.Container).Devices[a.Resource])
}

func (r record) hasCPUs() bool {
	return slices.ContainsFunc(r.Grants, func(g placement.Grant) bool { return len(g.CPUs) > 0 })
}

func (r record) hasMemory() bool {
	return slices.ContainsFunc(r.Grants, func(g placement.Grant) bool { return g.Nodes != 0 })
}

func (p *Part) file(uid types.UID, name string) string {
	return filepath.Join(p.cfg.Dir, string(uid), name)
}

func (p *Part) load() {
	entries, err := os.ReadDir(p.cfg.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		p.cfg.Log.Warn("what pods have of devices, CPUs and memory is not known", "err", err)
	}
	for _, e := range entries {
		if uid := types.UID(e.Name()); e.IsDir() {
			if err := p.takeOver(uid); err != nil {
				p.cfg.Log.Warn("what a pod has of devices, CPUs and memory is not taken over, and may be given to another: delete the pod", "uid", uid, "err", err)
			}
		}
	}
}

func (p *Part) takeOver(uid types.UID) error {
	if b, err := os.ReadFile(p.file(uid, pinnedFile)); err == nil {
		p.marked[uid] = cmp.Or(mark(b), toCPUs)
	}
	b, err := os.ReadFile(p.file(uid, recordFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var r record
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err != nil {
		return err
	}
	var all bool
	r.Grants, all = p.cfg.Host.Keep(r.Grants)
	p.records[uid] = r
	if all {
		return nil
	}
	p.cfg.Log.Info("a pod loses CPUs or memory of its own: the policy or the host is another one", "uid", uid)
	return p.write(uid, r) // or it would have them again under the former policy, and another pod too
}

func (p *Part) write(uid types.UID, r record) error {
	path := p.file(uid, recordFile)
	b, err := json.Marshal(r)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o750)
	}
	if err == nil {
		err = atomicfile.Write(path, bytes.NewReader(b), 0o600)
	}
	if err != nil {
		return fmt.Errorf("note what the pod is granted: %w", err)
	}
	return nil
}

// keep makes a record the pod's.
func (p *Part) keep(uid types.UID, r record) error {
	if err := p.write(uid, r); err != nil {
		return err
	}
	p.change(func() { p.records[uid] = r })
	return nil
}

// remove removes a pod's files. A record is emptied on disk first: one that a power cut brought back would name what
// another pod has by then. A full disk does not keep a pod from ending.
func (p *Part) remove(uid types.UID, recorded bool) error {
	if recorded {
		if err := p.write(uid, record{}); err != nil {
			p.cfg.Log.Warn("a pod's grants are removed without waiting for the disk", "uid", uid, "err", err)
		}
	}
	for _, name := range []string{recordFile, pinnedFile} {
		if err := os.Remove(p.file(uid, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("give back what the pod was granted: %w", err)
		}
	}
	return nil
}
