package apiserver

import (
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/tools/cache"
)

func TestStartupGate_WaitsLongerOnlyForLoadingPods(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		pods, others time.Duration
		podsFail     bool
		want         time.Duration
	}{
		"all caches sync":           {pods: time.Second, others: 2 * time.Second, want: 2 * time.Second},
		"another cache never syncs": {pods: time.Second, others: never, want: maxStartupHold},
		"there are many pods":       {pods: time.Minute, want: time.Minute},
		"a pod is unreadable":       {pods: never, podsFail: true, want: maxStartupHold},
		"loading the pods hangs":    {pods: never, want: maxPodLoadHold},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			after := func(d time.Duration) cache.InformerSynced { return func() bool { return time.Since(began) >= d } }
			g := &startupGate{open: make(chan struct{}), synced: []cache.InformerSynced{after(c.pods), after(c.others)}, podsSynced: after(c.pods)}
			g.podsFailed.Store(c.podsFail)
			if g.run(t.Context()); time.Since(began).Round(time.Second) != c.want {
				t.Errorf("%s: got an open gate after %s, want %s", name, time.Since(began), c.want)
			}
		})
	}
}
