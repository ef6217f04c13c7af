package iscsi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// checkpoint is the on-disk record of a pod's use of a LUN.
type checkpoint struct {
	Disk disk `json:"disk"`
	// Made is true if noded logged in. Otherwise the operator created the session, and noded leaves it open.
	Made bool `json:"made"`
	// Claim is the name in the Node's status of a single-node volume that was attached to this node. Granted is the ID
	// of the boot during which it was attached.
	Claim   v1.UniqueVolumeName `json:"claim,omitempty"`
	Granted string              `json:"granted,omitempty"`
}

func (k *Kind) checkpointFile(uid types.UID, volume string) string {
	return filepath.Join(k.podsDir, string(uid), "iscsi", volume+".json")
}

// saveCheckpoint records that a volume uses a LUN. known reports whether a checkpoint already existed.
func (k *Kind) saveCheckpoint(file string, d disk, loggedIn bool) (n checkpoint, known bool, err error) {
	old, err := readCheckpoint(file)
	known = err == nil
	others, _ := k.targetCheckpoints(d.IQN) // In doubt, the session counts as the operator's and stays open.
	n = checkpoint{Disk: d, Claim: old.Claim, Granted: old.Granted, Made: !loggedIn || slices.ContainsFunc(others, func(o checkpoint) bool { return o.Made })}
	return n, known, writeCheckpoint(file, n)
}

func writeCheckpoint(file string, n checkpoint) error {
	data, err := json.Marshal(n)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o750); err != nil {
		return err
	}
	return atomicfile.Write(file, bytes.NewReader(data), 0o600)
}

func readCheckpoint(file string) (checkpoint, error) {
	var n checkpoint
	b, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(b, &n)
	}
	if err != nil {
		return n, fmt.Errorf("read the iSCSI volume checkpoint: %w", err)
	}
	return n, nil
}

// checkpointFiles returns the paths of a pod's checkpoints. The UID "*" matches all pods.
func (k *Kind) checkpointFiles(uid types.UID) []string {
	found, _ := fs.Glob(os.DirFS(k.podsDir), string(uid)+"/iscsi/*.json") // the root may contain glob metacharacters
	for i, f := range found {
		found[i] = filepath.Join(k.podsDir, f)
	}
	return found
}

// readCheckpoints returns the readable checkpoints of a pod, or of all pods for "*". After an error, any LUN may be in use.
func (k *Kind) readCheckpoints(uid types.UID) (all []checkpoint, _ error) {
	var errs []error
	for _, file := range k.checkpointFiles(uid) {
		if n, err := readCheckpoint(file); err == nil {
			all = append(all, n)
		} else if !errors.Is(err, fs.ErrNotExist) { // The volume may just have been released.
			errs = append(errs, fmt.Errorf("%w: stop the pod, reboot the host and remove %s", err, file))
		}
	}
	return all, errors.Join(errs...)
}

// targetCheckpoints returns the checkpoints of all pods that use a target. With an error, the list may be incomplete.
func (k *Kind) targetCheckpoints(iqn string) ([]checkpoint, error) {
	all, err := k.readCheckpoints("*")
	return slices.DeleteFunc(all, func(n checkpoint) bool { return n.Disk.IQN != iqn }), err
}
