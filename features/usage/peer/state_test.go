package peer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func percent(used int64) usage.Space {
	return usage.Space{Used: used << 20, Available: (100 - used) << 20}
}

func volumeReport(bytes, inodes usage.Space) usage.Report {
	return usage.Report{Volumes: []usage.VolumeReport{{Namespace: "shop", Name: "data", Bytes: bytes, Inodes: inodes}}}
}

// roundWith returns a round in which a pod on n1 uses the PVC shop/data.
func roundWith(minute int, reports map[string]usage.Report) round {
	use := claimUse{claim{Namespace: "shop", Name: "data", UID: "uid", Written: true}, []string{"n1"}}
	return round{time: time.Unix(1e9+60*int64(minute), 0), nodes: []string{"n1", "n2"}, reports: reports, claims: map[string]claimUse{"shop/data": use}}
}

func codes(warnings []health.Warning) string {
	var all []string
	for _, w := range warnings {
		all = append(all, string(w.Code))
	}
	return strings.Join(all, " ")
}

func TestState_WarningsFollowTheLevels(t *testing.T) {
	s, none := &state{}, usage.Space{}
	for i, step := range []struct {
		report usage.Report
		want   string
	}{
		{volumeReport(percent(10), percent(100)), ""}, // No inode has ever been free.
		{volumeReport(percent(100), none), "volume-full"},
		{usage.Report{}, "volume-full"}, // noded has just started.
		{volumeReport(percent(92), none), "volume-filling-up"},
		{volumeReport(percent(100), none), "volume-full"},
		{volumeReport(percent(60), percent(10)), ""},
		{volumeReport(percent(60), percent(100)), "volume-full"},
		{volumeReport(usage.Space{Used: -1, Available: 5}, none), "volume-full"},
		{volumeReport(percent(60), percent(10)), ""},
	} {
		s = s.next(roundWith(i, map[string]usage.Report{"n1": step.report}))
		if got := codes(s.warnings()); got != step.want {
			t.Errorf("step %d: got %q, want %q", i, got, step.want)
		}
	}
}

func TestState_PoolWarnsOnlyAboutGrowth(t *testing.T) {
	for name, c := range map[string]struct {
		// used returns a percentage, or -1 if the pool cannot be measured.
		used            func(minute int64) int64
		during, finally bool
	}{
		"allocated on purpose":   {used: func(m int64) int64 { return 95 * min(m, 1) }},
		"allocated completely":   {used: func(m int64) int64 { return 100 * min(m, 1) }},
		"grows, then stops":      {used: func(m int64) int64 { return 70 + min(m, 22) }, during: true},
		"grows until it is full": {used: func(m int64) int64 { return min(70+m, 100) }, during: true, finally: true},
		"grows, then fails": {used: func(m int64) int64 {
			if m > 15 {
				return -1
			}
			return 70 + m
		}, during: true, finally: true},
	} {
		s, warned := &state{}, []bool{}
		for m := range 120 {
			used := c.used(int64(m))
			report := usage.Report{Pools: []usage.PoolReport{{Name: "fast", Bytes: percent(used), Failing: used < 0}}}
			s = s.next(roundWith(m, map[string]usage.Report{"n1": report}))
			warned = append(warned, codes(s.warnings()) == "storage-pool-filling-up")
		}
		if during, finally := slices.Contains(warned, true), warned[len(warned)-1]; during != c.during || finally != c.finally {
			t.Errorf("%s: got a warning at some time: %t, and at the end: %t, want %t and %t", name, during, finally, c.during, c.finally)
		}
	}
}

func TestState_WhatEndsTheWarningOfASilentVolume(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*claimUse)
		lasts  int
	}{
		"node is silent":     {func(*claimUse) {}, 100},
		"pod is unscheduled": {func(u *claimUse) { u.nodes = []string{""} }, 100},
		"no pod is left":     {func(u *claimUse) { u.nodes = nil }, unusedRounds},
		"PVC is replaced":    {func(u *claimUse) { u.UID = "other" }, 0},
	} {
		s := new(state).next(roundWith(0, map[string]usage.Report{"n1": volumeReport(percent(100), usage.Space{})}))
		lasted := 0
		for i := range 100 {
			r := roundWith(i+1, nil)
			use := r.claims["shop/data"]
			c.change(&use)
			r.claims["shop/data"] = use
			s = s.next(r)
			lasted += len(s.warnings())
		}
		if lasted != c.lasts {
			t.Errorf("%s: got a warning for %d rounds, want %d", name, lasted, c.lasts)
		}
	}
}

func TestProperty_NodeSpeaksOnlyForItself(t *testing.T) {
	property.Check(t, 100, func(t *rapid.T) {
		space := usage.Space{Used: rapid.Int64().Draw(t, "used"), Available: rapid.Int64().Draw(t, "available")}
		report := volumeReport(percent(100), space)
		report.Pools = []usage.PoolReport{{Name: rapid.String().Draw(t, "pool"), Bytes: space}}
		text := strings.Repeat(rapid.String().Draw(t, "text"), 100)
		report.Warnings = slices.Repeat([]health.Warning{{Code: health.DiskWorn, Host: "n1", Message: text}}, rapid.IntRange(0, 50).Draw(t, "warnings"))
		v := newView(new(state).next(roundWith(0, map[string]usage.Report{"n2": report, "unknown": report})), nil)
		if len(v.snapshot.Volumes) > 0 || len(v.nodeWarnings) != 1 || len(v.nodeWarnings["n2"]) != min(len(report.Warnings), usage.MaxWarnings) {
			t.Fatalf("got the volumes %v and the warnings %v, want only the bounded warnings of n2", v.snapshot.Volumes, v.nodeWarnings)
		}
		for _, w := range slices.Concat(v.warnings, v.nodeWarnings["n2"]) {
			if w.Host != "n2" || len(w.Message) > 600 || w.Message != health.Printable(w.Message) {
				t.Fatalf("got %+v, want a short and printable warning about n2", w)
			}
		}
	})
}

func TestState_EachNodeOfASharedVolumeCanMeasureIt(t *testing.T) {
	meta, nodes := metav1.ObjectMeta{Namespace: "shop", Name: "data"}, []string{"n3", "n2", "", "n1", "n2"}
	volume := corev1.Volume{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}
	var pods []*corev1.Pod
	for _, node := range nodes {
		pods = append(pods, &corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{NodeName: node, Volumes: []corev1.Volume{volume}}})
	}
	claims := findClaimUses([]*corev1.PersistentVolumeClaim{{ObjectMeta: meta}}, nil, podtable.FromPods(pods))
	for _, node := range []string{"n1", "n2", "n3", "n4"} {
		r := roundWith(0, map[string]usage.Report{node: volumeReport(percent(100), usage.Space{})})
		r.claims = claims
		if got, want := len(new(state).next(r).warnings()) == 1, slices.Contains(nodes, node); got != want {
			t.Errorf("%s: got a warning: %t, want %t", node, got, want)
		}
	}
}

func TestClaim_NextStep(t *testing.T) {
	for c, want := range map[claim]string{
		{SizeBytes: 64 << 20, Expandable: true}: `{"storage":"96Mi"}`,
		{SizeBytes: 1 << 30, Expandable: true}:  `{"storage":"2Gi"}`,
		{SizeBytes: 1e10, Expandable: true}:     `{"storage":"14Gi"}`,
		{SizeBytes: 1 << 30}:                    "cannot expand",
	} {
		if got := c.nextStep(); !strings.Contains(got, want) {
			t.Errorf("%+v: got %q, want it to contain %q", c, got, want)
		}
	}
}

func TestDueNodes_LargeSiteAsksIdleNodesLessOften(t *testing.T) {
	c := cachedObjects{claims: map[string]claimUse{"shop/data": {nodes: []string{"n0"}}}}
	for i := range 1000 {
		c.nodes = append(c.nodes, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("n", i)}})
	}
	asked := map[string]int{}
	for number := range uint32(maxIdleRounds) {
		for _, host := range c.dueNodes(number) {
			asked[host.Name]++
		}
	}
	for _, node := range c.nodes[1:] {
		if asked[node.Name] != 1 {
			t.Fatalf("got %d requests to %s, want 1", asked[node.Name], node.Name)
		}
	}
	if asked["n0"] != maxIdleRounds {
		t.Errorf("got %d requests to the node with a PVC, want %d", asked["n0"], maxIdleRounds)
	}
}
