package node

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/kubernetes/fake"
)

// describeShortages lists the shortages, and adds "waits" for a soft threshold within its grace period.
func describeShortages(m *Manager, of v1.NodeConditionType) string {
	list, _ := m.Shortages(of)
	var out []string
	for _, s := range list {
		out = append(out, s.String())
		if !s.Due {
			out = append(out, "waits")
		}
	}
	return strings.Join(out, ", ")
}

// setFreeDiskPercent fakes a disk with the given percentage free.
func setFreeDiskPercent(m *Manager, left uint64) {
	m.statfs = func(_ string, st *unix.Statfs_t) error {
		*st = unix.Statfs_t{Blocks: 100, Bavail: left, Bsize: 4096}
		return nil
	}
}

func TestShortages_GracePeriodAndMinimumReclaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
		const signal = "nodefs.available"
		m.cfg.Eviction = Eviction{Soft: Thresholds{signal: {percent: 30, configuredText: "30%"}}, SoftFor: map[string]time.Duration{signal: time.Minute}, Reclaim: Thresholds{signal: {percent: 5}}}
		soft, hard := "less than 30% of the file system of "+m.cfg.RootDir+" is free", "less than 10% of the file system of "+m.cfg.RootDir+" is free"
		for i, c := range []struct {
			left uint64
			want string
		}{
			{31, ""}, {29, soft + ", waits"}, {40, ""}, {29, soft + ", waits"}, {29, soft + ", waits"}, {29, soft},
			{9, hard + ", " + soft}, {14, hard + ", " + soft}, {15, soft}, {34, soft}, {35, ""}, {31, ""},
		} {
			setFreeDiskPercent(m, c.left)
			if got := describeShortages(m, v1.NodeDiskPressure); got != c.want {
				t.Errorf("step %d, %d%% free: got %q, want %q", i, c.left, got, c.want)
			}
			time.Sleep(30 * time.Second)
		}
	})
}

func TestShortages_AllocatableExhausted(t *testing.T) {
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	m.cfg.Capacity[PID] = resource.MustParse("1200")
	m.cfg.Reserved = v1.ResourceList{v1.ResourceMemory: resource.MustParse("3Gi"), PID: resource.MustParse("200")}
	memory, pids := int64(924<<20), int64(950)
	m.cfg.PodsMemory = func() (int64, error) { return memory, nil }
	m.cfg.PodsPIDs = func() (int64, error) { return pids, nil }
	if got := describeShortages(m, v1.NodeMemoryPressure) + describeShortages(m, v1.NodePIDPressure); got != "" || len(m.ActivePressures()) > 0 {
		t.Errorf("at the thresholds: %s %v", got, m.ActivePressures())
	}
	memory, pids = memory+1, pids+1
	if got := describeShortages(m, v1.NodeMemoryPressure); got != "less than 100Mi of the memory for pods is free" {
		t.Errorf("memory: %q", got)
	}
	if got := describeShortages(m, v1.NodePIDPressure); got != "less than 5% of the pids for pods is free" {
		t.Errorf("processes: %q", got)
	}
	memory, pids = 0, 0
	if got := describeShortages(m, v1.NodeMemoryPressure) + describeShortages(m, v1.NodePIDPressure); got != "" || len(m.ActivePressures()) != 2 {
		t.Errorf("just after recovery: got shortages %q and conditions %v, want none and 2", got, m.ActivePressures())
	}
}

// Disk pressure covers space and inodes on both file systems, and the message names the cause.
func TestDiskPressure(t *testing.T) {
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	m.imageDirs = []string{"/images"}
	for _, c := range []struct {
		state, images unix.Statfs_t // in percent
		want          string
	}{
		{unix.Statfs_t{Bavail: 10, Ffree: 5}, unix.Statfs_t{Bavail: 15, Ffree: 5}, ""},
		{unix.Statfs_t{Bavail: 9, Ffree: 50}, unix.Statfs_t{Bavail: 50, Ffree: 50}, "less than 10% of the file system of " + m.cfg.RootDir},
		{unix.Statfs_t{Bavail: 50, Ffree: 4}, unix.Statfs_t{Bavail: 50, Ffree: 50}, "less than 5% of the inodes of the file system of " + m.cfg.RootDir},
		{unix.Statfs_t{Bavail: 50, Ffree: 50}, unix.Statfs_t{Bavail: 14, Ffree: 50}, "less than 15% of the file system of /images"},
		{unix.Statfs_t{Bavail: 50, Ffree: 50}, unix.Statfs_t{Bavail: 50, Ffree: 4}, "less than 5% of the inodes of the file system of /images"},
	} {
		m.statfs = func(dir string, st *unix.Statfs_t) error {
			if *st = c.state; dir == "/images" {
				*st = c.images
			}
			st.Blocks, st.Files, st.Bsize = 100, 100, 4096
			return nil
		}
		if got := describeShortages(m, v1.NodeDiskPressure); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("state %+v, images %+v: %q, want %q", c.state, c.images, got, c.want)
		}
	}
	m.statfs = func(_ string, st *unix.Statfs_t) error {
		*st = unix.Statfs_t{Blocks: 100, Bavail: 50, Bsize: 4096}
		return nil
	}
	if got := describeShortages(m, v1.NodeDiskPressure); got != "" {
		t.Errorf("a file system without a number of inodes: %s", got)
	}
}

// Pressure is reported immediately and cleared five minutes after the shortage, even if noded restarts.
func TestPressure_DoesNotFlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
		reported := &v1.NodeCondition{Type: v1.NodeDiskPressure, Status: v1.ConditionFalse}
		report := func(now string) string {
			left := uint64(50)
			if now != "" {
				left = 1
			}
			setFreeDiskPercent(m, left)
			why := m.pressureMessage(reported.Type, reported)
			reported.Status, reported.Message = v1.ConditionFalse, why
			if why == "" {
				return ""
			}
			reported.Status = v1.ConditionTrue
			return "short"
		}
		if got := report(""); got != "" {
			t.Errorf("at first: %q", got)
		}
		for range 3 {
			if got := report("short"); got != "short" {
				t.Errorf("when it is short: %q", got)
			}
			time.Sleep(4 * time.Minute)
			if got := report(""); got != "short" {
				t.Errorf("four minutes after: %q", got)
			}
		}
		m = manager(t, fake.NewClientset(), &runtimeFake{}, nil)
		if got := report(""); got != "short" {
			t.Errorf("after a restart: got %q, want short", got)
		}
		time.Sleep(5 * time.Minute)
		if got := report(""); got != "" {
			t.Errorf("five minutes after: %q", got)
		}
	})
}

func TestAllocatable_SubtractsHugePages(t *testing.T) {
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	m.capacity = v1.ResourceList{v1.ResourceMemory: resource.MustParse("8Gi"), "hugepages-2Mi": resource.MustParse("1Gi"), "hugepages-1Gi": resource.MustParse("2Gi")}
	m.cfg.Reserved = v1.ResourceList{v1.ResourceMemory: resource.MustParse("1Gi")}
	got := m.Allocatable()
	if q := got[v1.ResourceMemory]; q.String() != "3996Mi" {
		t.Errorf("memory: %s, want 4Gi less the 100Mi that must be left", q.String())
	}
	if q := got["hugepages-1Gi"]; q.String() != "2Gi" {
		t.Errorf("huge pages: %s", q.String())
	}
	m.cfg.Reserved = v1.ResourceList{v1.ResourceMemory: resource.MustParse("7Gi")}
	got = m.Allocatable()
	if q := got[v1.ResourceMemory]; !q.IsZero() {
		t.Errorf("reserved and huge pages leave %s", q.String())
	}
}

func TestPressures_ReportsFreeAmounts(t *testing.T) {
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	m.imageDirs = []string{"/images", "/images/more"}
	m.statfs = func(dir string, st *unix.Statfs_t) error {
		*st = unix.Statfs_t{Blocks: 1 << 20, Bavail: 256, Bsize: 4096, Files: 100, Ffree: 7}
		if strings.HasPrefix(dir, "/images") {
			st.Bavail = 512
		}
		return nil
	}
	if got := m.Pressures(); len(got) != 0 {
		t.Errorf("before the API has the node: %q", got)
	}
	n := &v1.Node{}
	m.conditions(&n.Status, nil)
	m.Told(n)
	got := m.Pressures()
	want := []string{"DiskPressure", "less than 10% of the file system of " + m.cfg.RootDir, "1 of 4096 MiB and 7 of 100 inodes on the file system of " + m.cfg.RootDir, "2 of 4096 MiB and 7 of 100 inodes on the file system of /images:"}
	if len(got) != 1 {
		t.Fatalf("got %q", got)
	}
	for _, w := range want {
		if !strings.Contains(got[0], w) {
			t.Errorf("%q does not say %q", got[0], w)
		}
	}
	for _, c := range []v1.NodeConditionType{v1.NodeMemoryPressure, v1.NodePIDPressure} {
		condition(&n.Status, c).Status = v1.ConditionTrue
	}
	if got := m.Pressures(); len(got) != 3 || strings.Contains(strings.Join(got, ""), "not known") {
		t.Errorf("all three: %q", got)
	}
}
