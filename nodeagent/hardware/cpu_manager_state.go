package hardware

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"strings"

	"k8s.io/utils/cpuset"
	"k8s.io/utils/dump"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// cpuCheckpoint is version 2 of kubelet's CPU manager checkpoint (pkg/kubelet/cm/cpumanager/state), whose fields the
// later versions also have. noded writes it for add-ons, and restores nothing from it.
type cpuCheckpoint struct {
	PolicyName    string                       `json:"policyName"`
	DefaultCPUSet string                       `json:"defaultCpuSet"`
	Entries       map[string]map[string]string `json:"entries,omitempty"` // by pod UID and container name
	Checksum      uint64                       `json:"checksum"`
}

// cpuManagerState is the content of the file.
type cpuManagerState struct {
	cpuCheckpoint
	// WrittenBy distinguishes the file from a kubelet's. packaging/deb/noded.postrm looks for it too.
	WrittenBy string `json:"writtenBy"`
}

// checksum returns kubelet's checksum, which covers a dump of the value that includes kubelet's Go type names.
func (c cpuCheckpoint) checksum() uint64 {
	c.Checksum = 0
	names := strings.NewReplacer(fmt.Sprintf("%T", c), "state.CPUManagerCheckpoint", "(uint64)", "(checksum.Checksum)")
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(names.Replace(dump.ForHash(&c))))
	return uint64(hash.Sum32())
}

func (p *Part) cpuCheckpoint() cpuCheckpoint {
	c := cpuCheckpoint{PolicyName: "none", Entries: map[string]map[string]string{}}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cfg.Host.StaticCPUs {
		c.PolicyName, c.DefaultCPUSet = "static", p.sharedCPUs
	}
	for uid, r := range p.records {
		containers := map[string]string{}
		for _, g := range r.Grants {
			if len(g.CPUs) > 0 {
				containers[g.Container] = cpuset.New(g.CPUs...).String()
				c.Entries[string(uid)] = containers
			}
		}
	}
	c.Checksum = c.checksum()
	return c
}

// writeCPUManagerState brings Config.CPUManagerState up to date. A failure does not block pods.
func (p *Part) writeCPUManagerState() {
	path := p.cfg.CPUManagerState
	if path == "" {
		return
	}
	p.cpuStateMu.Lock()
	defer p.cpuStateMu.Unlock()
	if err := writeStateIfChanged(path, cpuManagerState{p.cpuCheckpoint(), "noded"}); err != nil {
		p.cfg.Log.Warn("cannot write the CPU manager's state file for add-ons", "path", path, "err", err)
	}
}

func writeStateIfChanged(path string, state cpuManagerState) error {
	text, err := json.Marshal(state)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	if old, _ := os.ReadFile(path); bytes.Equal(old, text) {
		return nil
	}
	return atomicfile.Write(path, bytes.NewReader(text), 0o600)
}

// RemoveCPUManagerState removes the file at path if noded wrote it.
func RemoveCPUManagerState(path string) error {
	var state cpuManagerState
	if text, _ := os.ReadFile(path); json.Unmarshal(text, &state) != nil || state.WrittenBy != "noded" {
		return nil
	}
	return os.Remove(path)
}
