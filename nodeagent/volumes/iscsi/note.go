package iscsi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// note is what a pod has of a target.
type note struct {
	Disk disk `json:"disk"`
	// Made is set if noded logged in. Else the host's operator did, and the session stays.
	Made bool `json:"made"`
	// Claim is the disk's name in the Node's status, if it is one node's at a time and was attached to this node, and
	// Granted the run of the kernel in which this node got it.
	Claim   v1.UniqueVolumeName `json:"claim,omitempty"`
	Granted string              `json:"granted,omitempty"`
}

func (k *Kind) noteFile(uid types.UID, volume string) string {
	return filepath.Join(k.root, string(uid), "iscsi", volume+".json")
}

// note notes that a volume is to have a disk, and says whether that was so before.
func (k *Kind) note(file string, d disk, loggedIn bool) (n note, known bool, err error) {
	old, err := read(file)
	known = err == nil
	n = note{Disk: d, Claim: old.Claim, Granted: old.Granted, Made: !loggedIn || slices.ContainsFunc(k.notes(d.IQN), func(o note) bool { return o.Made })}
	return n, known, write(file, n)
}

func write(file string, n note) error {
	data, err := json.Marshal(n)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o750); err != nil {
		return err
	}
	return atomicfile.Write(file, bytes.NewReader(data), 0o600)
}

func read(file string) (note, error) {
	var n note
	b, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(b, &n)
	}
	if err != nil {
		return n, fmt.Errorf("read what a pod has of an iSCSI target: %w", err)
	}
	return n, nil
}

// files returns those of a pod's notes, or with "*" of all.
func (k *Kind) files(uid types.UID) []string {
	found, _ := fs.Glob(os.DirFS(k.root), string(uid)+"/iscsi/*.json") // whatever the root is called
	for i, f := range found {
		found[i] = filepath.Join(k.root, f)
	}
	return found
}

// notes returns those of all pods on a target.
func (k *Kind) notes(iqn string) []note {
	var out []note
	for _, f := range k.files("*") {
		if n, err := read(f); err == nil && n.Disk.IQN == iqn {
			out = append(out, n)
		}
	}
	return out
}
