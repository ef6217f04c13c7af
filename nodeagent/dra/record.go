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

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// record is a claim that drivers may have prepared on this node. One that others can see
// is not changed: a clone takes its place.
type record struct {
	Namespace string    `json:"namespace"`
	Name      string    `json:"name"`
	UID       types.UID `json:"uid"`
	// Allocated tells this allocation of the claim from a later one.
	Allocated []string `json:"allocated"`
	// Pods have the claim. The last one stays until all drivers have taken it back.
	Pods []types.UID `json:"pods"`
	// Leaving says that drivers may have been asked to take it back.
	Leaving bool `json:"leaving,omitempty"`
	// Drivers are those that may have something of it, by name.
	Drivers map[string]answer `json:"drivers"`
}

// answer is what a driver said of a claim; zero while it has not.
type answer struct {
	Boot    string   `json:"boot,omitempty"` // of the host, in which it did
	Devices []device `json:"devices,omitempty"`
}

type device struct {
	Pool     string   `json:"pool"`
	Name     string   `json:"name"`
	Share    *string  `json:"share,omitempty"`
	Requests []string `json:"requests,omitempty"` // of the claim that it is for; none: all
	CDI      []string `json:"cdi,omitempty"`
}

// recordOf is the record of an allocated claim that no pod has yet.
func recordOf(claim *resourceapi.ResourceClaim) *record {
	r := &record{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID, Drivers: map[string]answer{}}
	for _, d := range claim.Status.Allocation.Devices.Results {
		r.Drivers[d.Driver] = answer{}
		id := []string{d.Request, d.Driver, d.Pool, d.Device}
		if d.ShareID != nil {
			id = append(id, string(*d.ShareID))
		}
		r.Allocated = append(r.Allocated, strings.Join(id, " "))
	}
	slices.Sort(r.Allocated)
	return r
}

func (r *record) key() types.NamespacedName {
	return types.NamespacedName{Namespace: r.Namespace, Name: r.Name}
}

func (r *record) clone() *record {
	c := *r
	c.Pods, c.Drivers = slices.Clone(r.Pods), maps.Clone(r.Drivers)
	return &c
}

// waitsFor returns the drivers that have not prepared the claim in this boot.
func (r *record) waitsFor(boot string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Drivers)), func(name string) bool { return r.Drivers[name].Boot == boot })
}

// serves says whether containers of the pod can have the claim's devices. r may be nil.
func (r *record) serves(pod types.UID, boot string) bool {
	return r != nil && !r.Leaving && slices.Contains(r.Pods, pod) && len(r.waitsFor(boot)) == 0
}

// join returns the record with which a pod has a claim that is now as in fresh. have is
// what this node has under the claim's name; nil: nothing.
func join(have, fresh *record, pod types.UID) (*record, error) {
	switch {
	case have == nil:
		have = fresh
	case have.UID != fresh.UID: // upstream's tests look for these words
		return nil, fmt.Errorf("old ResourceClaim with same name %s and different UID %s still exists on this node, for pod %s: its drivers must take it back first", have.Name, have.UID, have.Pods[0])
	case !slices.Equal(have.Allocated, fresh.Allocated):
		return nil, fmt.Errorf("ResourceClaim %s has other devices now than those that pod %s still has of it: its drivers must take them back first", have.Name, have.Pods[0])
	case have.Leaving && !slices.Contains(have.Pods, pod):
		return nil, fmt.Errorf("ResourceClaim %s is being taken back from pod %s", have.Name, have.Pods[0])
	case have.Leaving: // the pod runs again after all
		have = fresh
	}
	r := have.clone()
	if !slices.Contains(r.Pods, pod) {
		r.Pods = append(r.Pods, pod)
	}
	return r, nil
}

// folder is the directory that has a file for each record.
type folder string

func (f folder) path(r *record) string { return filepath.Join(string(f), string(r.UID)+".json") }

// read returns all records. A damaged one is left out, so that it costs no other pod.
func (f folder) read(log *slog.Logger) (map[types.NamespacedName]*record, error) {
	out := map[types.NamespacedName]*record{}
	entries, err := os.ReadDir(string(f))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read what is noted of resource claims: %w", err)
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".json" { // half written
			continue
		}
		path, r := filepath.Join(string(f), e.Name()), &record{}
		b, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(b, r)
		}
		if err == nil && (len(r.Pods) == 0 || r.Drivers == nil) {
			err = errors.New("it names no pod, or no drivers")
		}
		if err != nil {
			log.Warn("the note of a resource claim is damaged: unless a pod still has the claim, its driver is not told to take it back; delete the file", "path", path, "err", err)
			continue
		}
		out[r.key()] = r
	}
	return out, nil
}

func (f folder) write(r *record) error {
	b, err := json.Marshal(r)
	if err == nil {
		err = os.MkdirAll(string(f), 0o700)
	}
	if err == nil {
		err = atomicfile.Write(f.path(r), bytes.NewReader(b), 0o600)
	}
	if err != nil {
		return fmt.Errorf("note ResourceClaim %s: %w", r.Name, err)
	}
	return nil
}

// remove returns when the file has gone for good: back after a power cut, it would stand
// beside that of a later claim of its name.
func (f folder) remove(r *record) error {
	dir, err := os.Open(string(f))
	if err == nil {
		defer dir.Close()
		if err = os.Remove(f.path(r)); err == nil {
			err = dir.Sync()
		}
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove the note of ResourceClaim %s: %w", r.Name, err)
	}
	return nil
}
