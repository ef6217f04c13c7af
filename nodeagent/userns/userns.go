// Package userns gives each pod with hostUsers: false a range of the host's user and group IDs that no other pod has.
//
// A pod's range is a file in the pod's directory, and nowhere else: it outlives noded and a power cut, and is free
// when the directory is gone. Files of volumes keep the IDs that containers see, since their mounts map them, so a
// volume does not care which range the next pod has.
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

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

const (
	// Unit is how many IDs a pod has by default; other counts are multiples of it. The first Unit IDs are the host's own.
	Unit = 1 << 16
	// limit is the first number that is no ID: the kernel takes it for -1.
	limit = 1<<32 - 1

	file = "userns.json"
)

// Range is IDs of the host, of users and groups alike. First is what a pod knows as root. The zero Range is none: the
// pod has the host's users.
type Range struct {
	First int64 `json:"first"`
	Count int64 `json:"count"`
}

func (r Range) end() int64 { return r.First + r.Count }

func (r Range) overlaps(o Range) bool { return r.First < o.end() && o.First < r.end() }

// Of returns the range of the pod with that directory.
func Of(podDir string) (Range, error) {
	path := filepath.Join(podDir, file)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Range{}, nil
	}
	if err != nil {
		return Range{}, fmt.Errorf("IDs of a pod's user namespace: %w", err)
	}
	var r Range
	if json.Unmarshal(b, &r) != nil || r.First < Unit || r.First > limit || r.Count < Unit || r.Count > limit-r.First {
		return Range{}, fmt.Errorf("%s is damaged, so it is not known which IDs the pod with that UID has: delete that pod", path)
	}
	return r, nil
}

// Ranges hands out ranges. It is safe for concurrent use.
type Ranges struct {
	Pods   string // has the pods' directories
	Etc    string // has passwd, subuid and subgid, which are read for each new range
	PerPod int64  // IDs, a multiple of Unit

	mu sync.Mutex
}

// Grant returns the range of the pod with that UID, and gives it one if it has none. A pod keeps its range whatever
// becomes of the settings.
func (g *Ranges) Grant(uid string) (Range, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	dir := filepath.Join(g.Pods, uid)
	if r, err := Of(dir); err != nil || r != (Range{}) {
		return r, err
	}
	pool, taken, err := subordinate(g.Etc)
	if err != nil {
		return Range{}, err
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return Range{}, fmt.Errorf("keep the IDs of its user namespace: %w", err)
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
	r, ok := pick(pool, taken, g.PerPod, uid)
	if !ok {
		return Range{}, fmt.Errorf("no %d IDs are free for its user namespace from %d to %d: give the user %s more in %s/subuid and subgid, or lower userNamespaces.idsPerPod in noded.yaml",
			g.PerPod, pool.First, pool.end()-1, owner, g.Etc)
	}
	b, err := json.Marshal(r)
	if err == nil {
		err = atomicfile.Write(filepath.Join(dir, file), bytes.NewReader(b), 0o600)
	}
	if err != nil {
		return Range{}, fmt.Errorf("keep the IDs of its user namespace: %w", err)
	}
	return r, nil
}

// pick finds count IDs of the pool that are not taken. The search begins at a place of the pod's own, so that a pod seldom
// follows another one in its IDs, and in what the kernel still keeps for them.
func pick(pool Range, taken []Range, count int64, uid string) (Range, bool) {
	h := fnv.New32a()
	_, _ = h.Write([]byte(uid)) // a hash takes all
	places := pool.Count / count
	for i := range places {
		r := Range{pool.First + (int64(h.Sum32())+i)%places*count, count}
		if !slices.ContainsFunc(taken, r.overlaps) {
			return r, true
		}
	}
	return Range{}, false
}
