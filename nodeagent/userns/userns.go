// Package userns allocates a unique range of host UIDs and GIDs for the user namespace of each pod with hostUsers:
// false.
//
// The range is stored only in a file in the pod's directory, so it survives restarts and power failures and is freed
// when the directory is removed. Volumes use ID-mapped mounts: their files keep the IDs that containers see, whichever
// range the next pod gets.
package userns

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const (
	// Unit is the default number of IDs per pod. Other counts are multiples of it. The first Unit IDs are reserved for
	// the host.
	Unit = 1 << 16
	// firstInvalidID is the first invalid ID. The kernel treats it as -1.
	firstInvalidID = 1<<32 - 1

	rangeFile = "userns.json"
)

// Range is a range of host UIDs and GIDs. First maps to root in the pod. The zero Range means that the pod uses the
// host's user namespace.
type Range struct {
	First int64 `json:"first"`
	Count int64 `json:"count"`
}

func (r Range) end() int64 { return r.First + r.Count }

func (r Range) overlaps(o Range) bool { return r.First < o.end() && o.First < r.end() }

// Of reads the range from a pod's directory. It returns the zero Range if the pod has none.
func Of(podDir string) (Range, error) {
	path := filepath.Join(podDir, rangeFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Range{}, nil
	}
	if err != nil {
		return Range{}, fmt.Errorf("IDs of a pod's user namespace: %w", err)
	}
	var r Range
	if json.Unmarshal(b, &r) != nil || r.First < Unit || r.First > firstInvalidID || r.Count < Unit || r.Count > firstInvalidID-r.First {
		return Range{}, fmt.Errorf("%s is damaged, so the ID range of the pod with that UID is unknown: delete that pod", path)
	}
	return r, nil
}

// Ranges allocates ID ranges. It is safe for concurrent use.
type Ranges struct {
	Pods   string // parent of the pod directories
	Etc    string // contains passwd, subuid and subgid, which are read for each allocation
	PerPod int64  // IDs per pod, a multiple of Unit

	mu sync.Mutex
}

// Grant returns the range of the pod with that UID, allocating one if necessary. A pod keeps its range when the
// settings change.
func (g *Ranges) Grant(uid string) (Range, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	dir := filepath.Join(g.Pods, uid)
	if r, err := Of(dir); err != nil || r != (Range{}) {
		return r, err
	}
	pool, taken, err := readSubordinateIDs(g.Etc)
	if err != nil {
		return Range{}, err
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return Range{}, fmt.Errorf("save the ID range of the pod's user namespace: %w", err)
	}
	pods, err := os.ReadDir(g.Pods)
	if err != nil {
		return Range{}, fmt.Errorf("IDs of other pods: %w", err)
	}
	for _, p := range pods {
		if !p.IsDir() {
			continue
		}
		r, err := Of(filepath.Join(g.Pods, p.Name()))
		if err != nil {
			return Range{}, err
		}
		taken = append(taken, r)
	}
	r, ok := findFreeRange(pool, taken, g.PerPod, uid)
	if !ok {
		return Range{}, fmt.Errorf("no %d IDs are free for its user namespace from %d to %d: give the user %s more in %s/subuid and subgid, or lower userNamespaces.idsPerPod in noded.yaml",
			g.PerPod, pool.First, pool.end()-1, subIDUser, g.Etc)
	}
	b, err := json.Marshal(r)
	if err == nil {
		err = atomicfile.Write(filepath.Join(dir, rangeFile), bytes.NewReader(b), 0o600)
	}
	if err != nil {
		return Range{}, fmt.Errorf("save the ID range of the pod's user namespace: %w", err)
	}
	return r, nil
}

// findFreeRange finds count free IDs in the pool. The search starts at a hash of the pod's UID, so that a pod rarely
// inherits a previous pod's IDs and the kernel state that remains for them.
func findFreeRange(pool Range, taken []Range, count int64, uid string) (Range, bool) {
	h := fnv.New32a()
	_, _ = h.Write([]byte(uid)) // hash writes never fail
	slots := pool.Count / count
	for i := range slots {
		r := Range{pool.First + (int64(h.Sum32())+i)%slots*count, count}
		if !slices.ContainsFunc(taken, r.overlaps) {
			return r, true
		}
	}
	return Range{}, false
}
