package images

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestCollect_Thresholds(t *testing.T) {
	for name, c := range map[string]struct {
		policy      GCPolicy
		used, trash uint64
		wantRemoved bool
	}{
		"below the default":          {used: 84},
		"at the default":             {used: 85, wantRemoved: true},
		"at a lower threshold":       {policy: GCPolicy{HighPercent: 50, LowPercent: 40}, used: 50, wantRemoved: true},
		"below a higher threshold":   {policy: GCPolicy{HighPercent: 95, LowPercent: 90}, used: 94},
		"disabled":                   {policy: GCPolicy{HighPercent: 100, LowPercent: 80}, used: 100},
		"disabled, with trash":       {policy: GCPolicy{HighPercent: 100, LowPercent: 80}, used: 80, trash: 1, wantRemoved: true},
		"high thresholds with trash": {policy: GCPolicy{HighPercent: 95, LowPercent: 90}, used: 80, trash: 1, wantRemoved: true},
		"low thresholds with trash":  {policy: GCPolicy{HighPercent: 3, LowPercent: 0}, used: 3, trash: 1, wantRemoved: true},
	} {
		svc := &store{have: map[string]bool{"unused": true}}
		collector := Collector{Images: svc, Policy: c.policy, TrashSpace: func(string) uint64 { return c.trash },
			usage: func(string) (uint64, uint64, error) { return 100, c.used, nil }}
		for range 2 { // The first call spares all images.
			if _, err := collector.Collect(t.Context(), nil, nil); err != nil {
				t.Fatal(err)
			}
		}
		if got := len(svc.have) == 0; got != c.wantRemoved {
			t.Errorf("%s: got removed = %t, want %t", name, got, c.wantRemoved)
		}
	}
}

func TestCollect_MaxAgeCountsFromTheLastUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		svc := &store{have: map[string]bool{"idle": true, "reused": true, "kept": true}}
		collector := Collector{Images: svc, Policy: GCPolicy{MaxAge: time.Hour}, usage: func(string) (uint64, uint64, error) { return 100, 1, nil }}
		for i, step := range []struct {
			inUse bool // whether a pod uses the image "reused"
			want  []string
		}{
			{want: []string{"idle", "kept", "reused"}},
			{inUse: true, want: []string{"idle", "kept", "reused"}},
			{want: []string{"kept", "reused"}},
			{want: []string{"kept", "reused"}},
			{want: []string{"kept"}},
		} {
			if _, err := collector.Collect(t.Context(), nil, map[string]bool{"sha256:kept": true, "sha256:reused": step.inUse}); err != nil {
				t.Fatal(err)
			}
			if got := slices.Sorted(maps.Keys(svc.have)); !slices.Equal(got, step.want) {
				t.Errorf("after %d minutes: got the images %q, want %q", 30*i, got, step.want)
			}
			time.Sleep(30 * time.Minute)
		}
	})
}
