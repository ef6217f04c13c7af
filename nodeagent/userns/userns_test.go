package userns

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// newRanges returns an allocator for a host with the given files in /etc.
func newRanges(t *testing.T, etc map[string]string) *Ranges {
	t.Helper()
	g := &Ranges{Pods: t.TempDir(), Etc: t.TempDir(), PerPod: Unit}
	for name, content := range etc {
		if err := os.WriteFile(filepath.Join(g.Etc, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return g
}

func subIDFiles(lines string) map[string]string {
	return map[string]string{"subuid": lines, "subgid": lines}
}

func mustAllocateRange(t *testing.T, g *Ranges, uid string) Range {
	t.Helper()
	r, err := g.Grant(uid)
	if err != nil {
		t.Error(err)
	}
	return r
}

func TestGrant_UniqueRanges(t *testing.T) {
	const pods = 8
	g := newRanges(t, subIDFiles(fmt.Sprintf("kubelet:%d:%d\n", 2*Unit, pods*Unit)))
	got := make([]Range, pods)
	var wg sync.WaitGroup
	for i := range got {
		wg.Go(func() { got[i] = mustAllocateRange(t, g, fmt.Sprint("p", i)) })
	}
	wg.Wait()
	for i := range int64(pods) {
		if want := (Range{(2 + i) * Unit, Unit}); !slices.Contains(got, want) {
			t.Errorf("range %v was not allocated: got %v", want, got)
		}
	}

	g = &Ranges{Pods: g.Pods, Etc: g.Etc, PerPod: Unit} // simulate a restart of noded
	if _, err := g.Grant("late"); err == nil || !strings.Contains(err.Error(), "give the user kubelet more") {
		t.Errorf("with all IDs taken: %v", err)
	}
	if err := os.RemoveAll(filepath.Join(g.Pods, "p3")); err != nil {
		t.Fatal(err)
	}
	g.PerPod = 2 * Unit
	if r := mustAllocateRange(t, g, "p5"); r != got[5] {
		t.Errorf("got %v, want the pod's previous range %v", r, got[5])
	}
	if _, err := g.Grant("late"); err == nil || !strings.Contains(err.Error(), "IDs are free") {
		t.Errorf("a range larger than the free one: got %v, want an error with \"IDs are free\"", err)
	}
	g.PerPod = Unit
	if r := mustAllocateRange(t, g, "late"); r != got[3] {
		t.Errorf("got %v, want the freed range %v", r, got[3])
	}
}

func TestGrant_SubordinateIDFiles(t *testing.T) {
	for name, c := range map[string]struct {
		etc   map[string]string
		first int64
		err   string
	}{
		"by name":                    {etc: subIDFiles("# a comment\nann:100000:65536\nkubelet:1000000:65536\nbad line\n"), first: 1000000},
		"by number":                  {etc: map[string]string{"passwd": "kubelet:x:998:998::/:/bin/false\n", "subuid": "998:131072:65536", "subgid": "kubelet:131072:65536"}, first: 2 * Unit},
		"avoids other users' ranges": {etc: map[string]string{"subuid": "ann:65536:65536\n", "subgid": "ben:196608:4294770688\n"}, first: 2 * Unit},
		"never -1":                   {etc: subIDFiles("ann:65536:4294836224\n"), err: "no 65536 IDs are free"},
		"never -1, though given":     {etc: subIDFiles("kubelet:4294901760:65536\n"), err: "no 65536 IDs are free"},
		"overlaps the host's IDs":    {etc: subIDFiles("kubelet:0:131072\n"), err: "with IDs from 65536"},
		"exceeds the maximum ID":     {etc: subIDFiles("kubelet:4294901760:131072\n"), err: "with IDs from 65536"},
		"no number":                  {etc: subIDFiles("kubelet:65536\n"), err: "is not kubelet:FIRST:COUNT"},
		"two lines":                  {etc: subIDFiles("kubelet:65536:65536\nkubelet:131072:65536\n"), err: "one line"},
		"users without groups":       {etc: map[string]string{"subuid": "kubelet:65536:65536\n"}, err: "the same in both"},
	} {
		r, err := newRanges(t, c.etc).Grant("p")
		if r.First != c.first || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: %v, %v", name, r, err)
		}
	}
}

func TestGrant_RangeDependsOnUID(t *testing.T) {
	if a, b := mustAllocateRange(t, newRanges(t, nil), "a"), mustAllocateRange(t, newRanges(t, nil), "b"); a == b || a.First < Unit || a.Count != Unit {
		t.Errorf("%v and %v", a, b)
	}
}

func TestGrant_DamagedRangeFile(t *testing.T) {
	for _, content := range []string{"", "{}", `{"first":0,"count":65536}`} {
		g := newRanges(t, nil)
		mustAllocateRange(t, g, "a")
		path := filepath.Join(g.Pods, "a", rangeFile)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, uid := range []string{"a", "b"} {
			if r, err := g.Grant(uid); err == nil || !strings.Contains(err.Error(), path) {
				t.Errorf("%q, pod %s: %v, %v", content, uid, r, err)
			}
		}
	}
}
