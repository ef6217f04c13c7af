package fencingagent

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
)

const (
	stateFormat   = 1
	leaseFile     = "lease.json"
	workloadsFile = "workloads.json"
)

// leaseState is the part of an Agent that outlasts its process, apart from the workloads.
type leaseState struct {
	fencing.Holder
	// Killed is the lost lease whose pods noded has killed. They must be thawed to exit.
	Killed string `json:"killed,omitempty"`
	// Forced is true from a forced release until the control plane answers.
	Forced bool `json:"forced,omitempty"`
}

func (l *leaseState) fences(pod agentapi.Pod) bool {
	return !pod.Static && !slices.Contains(l.Exempt, pod.UID)
}

type stateFile struct {
	Format int `json:"format"`
	State  any `json:"state"`
}

// SaveJSON replaces a file in the runtime directory. It does not sync the file, which need not survive a reboot.
func SaveJSON(dir, name string, state any) error {
	path := filepath.Join(dir, name)
	data, err := json.Marshal(stateFile{stateFormat, state})
	if err == nil {
		err = os.WriteFile(path+".tmp", data, 0o600)
	}
	if err == nil {
		err = os.Rename(path+".tmp", path)
	}
	if err != nil {
		return fmt.Errorf("save the fencing state: %w: check the free space in %s", err, dir)
	}
	return nil
}

// LoadJSON reads a file that SaveJSON wrote.
func LoadJSON(dir, name string, state any) error {
	data, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	file := stateFile{State: state}
	if err := json.Unmarshal(data, &file); err != nil {
		return err
	}
	if file.Format != stateFormat {
		return fmt.Errorf("%s has the unknown format %d", name, file.Format)
	}
	return nil
}

// loadState treats an unreadable lease as armed and expired, which the next answer of the control plane resolves.
func loadState(dir string) (lease leaseState, workloads agentapi.Workloads) {
	if err := LoadJSON(dir, leaseFile, &lease); err != nil || lease.ID == "" {
		lease = leaseState{Holder: fencing.Holder{ID: rand.Text(), Armed: !errors.Is(err, fs.ErrNotExist)}}
	}
	if LoadJSON(dir, workloadsFile, &workloads) != nil {
		workloads = agentapi.Workloads{Incomplete: true}
	}
	return lease, workloads
}

// saveLease reports whether it succeeded. The caller holds mu.
func (a *Agent) saveLease() bool {
	err := SaveJSON(a.cfg.RuntimeDir, leaseFile, a.lease)
	a.setProblem(runtimeState, err)
	return err == nil
}

// lostPods reports whether the complete list of pods, with which the lease was armed, is no longer known.
func lostPods(lease leaseState, workloads agentapi.Workloads) bool {
	return lease.Armed && workloads.Incomplete
}

// possiblePods adds a pod with unknown storage if the list was lost.
func possiblePods(lease leaseState, workloads agentapi.Workloads) []agentapi.Pod {
	if lostPods(lease, workloads) {
		return append(slices.Clone(workloads.Pods), agentapi.Pod{UID: "(unknown)", UnknownStorage: true})
	}
	return workloads.Pods
}

// SavedState returns the fenced pods and whether they are blocked, whether or not an agent is running.
func SavedState(runtimeDir string, now time.Duration) (fenced []agentapi.Pod, blocked bool) {
	lease, workloads := loadState(runtimeDir)
	return slices.DeleteFunc(possiblePods(lease, workloads), func(pod agentapi.Pod) bool { return !lease.fences(pod) }), lease.Blocked(now)
}
