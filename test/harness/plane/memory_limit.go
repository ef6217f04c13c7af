package plane

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// LimitMemory restarts the API server's process on host i in a cgroup with the given memory and without swap.
func (p *Plane) LimitMemory(t testing.TB, i int, bytes int64) {
	t.Helper()
	parent, limitFile, swapFile := "/sys/fs/cgroup", "memory.max", "memory.swap.max"
	if _, err := os.Stat(parent + "/memory"); err == nil { // cgroup v1
		parent, limitFile, swapFile = parent+"/memory", "memory.limit_in_bytes", "memory.swappiness"
	}
	group, err := os.MkdirTemp(parent, "tripod-plane-")
	must(t, err)
	p.owner.Cleanup(func() { must(p.owner, os.Remove(group)) })
	must(t, os.WriteFile(filepath.Join(group, limitFile), strconv.AppendInt(nil, bytes, 10), 0))
	if _, err := os.Stat(filepath.Join(group, swapFile)); err == nil {
		must(t, os.WriteFile(filepath.Join(group, swapFile), []byte("0"), 0))
	}
	p.Restart(t, i, func() { p.hosts[i].cgroup = group })
}
