package main

import (
	"testing"

	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
)

func TestUpgradeHealth_NeedsTheSandboxImageDuringTheGracePeriod(t *testing.T) {
	for _, s := range []daemon.Status{{}, {Sandbox: "missing"}, {Sandbox: "waiting", SandboxPending: true}} {
		s.Ready = "True"
		if err := checkCanRunPods(s); (err == nil) != (s.Sandbox == "") {
			t.Errorf("sandbox problem %q: got %v, want an error only with a problem", s.Sandbox, err)
		}
	}
}
