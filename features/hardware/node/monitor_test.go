package node

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestMonitor_ChecksOnlyWhatTheHostOwns(t *testing.T) {
	for name, c := range map[string]struct {
		detected string
		want     []string
	}{
		"physical":        {"none", []string{"raid-degraded", "disk-unchecked"}},
		"virtual machine": {"--vm", []string{"raid-degraded"}},
		"container":       {"--container", nil},
	} {
		t.Run(name, func(t *testing.T) {
			h := newFakeHost(t)
			h.addMirror(map[string]string{"degraded": "1"})
			h.install("systemd-detect-virt", `[ "$2" = `+c.detected+` ]`)
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				m := &Monitor{node: "n1", sysfs: h.sysfs}
				go m.Run(ctx)
				synctest.Wait()
				wantWarnings(t, m.Warnings(), c.want...)
				for _, w := range m.Warnings() {
					if w.Host != "n1" {
						t.Errorf("got the host %q, want n1", w.Host)
					}
				}
			})
		})
	}
}
