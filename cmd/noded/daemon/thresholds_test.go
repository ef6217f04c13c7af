package daemon

import (
	"errors"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

func TestCheck_ImplausibleEvictionThresholds(t *testing.T) {
	const grace = "\nevictionSoftGracePeriod: {memory.available: 1m}"
	for text, want := range map[string]string{
		"evictionHard: {memory.available: 100Ti}":                                                "evictionHard: memory.available: 100Ti is more than",
		"evictionHard: {memory.available: 99%}":                                                  "must stay free",
		"evictionHard: {memory.available: 500m}":                                                 "write megabytes as Mi",
		"evictionHard: {nodefs.available: 900Pi}":                                                "nodefs.available: 900Pi is more than",
		"evictionHard: {pid.available: 1Gi}":                                                     "processes that Linux can have",
		"evictionSoft: {memory.available: 100Ti}" + grace:                                        "evictionSoft: memory.available: 100Ti is more than",
		"evictionSoft: {memory.available: 50Mi}" + grace:                                         "below the hard threshold",
		"evictionHard: {memory.available: 2%}\nevictionSoft: {memory.available: 1%}" + grace:     "below the hard threshold",
		"evictionMinimumReclaim: {memory.available: 100Ti}":                                      "evictionMinimumReclaim: memory.available",
		"evictionHard: {memory.available: 100%, nodefs.available: 0}":                            "",
		"evictionHard: {memory.available: 10Mi}\nevictionSoft: {memory.available: 50Mi}" + grace: "",
	} {
		cfg, err := config.Parse([]byte("stateDir: " + t.TempDir() + "\n" + text))
		if err != nil {
			t.Errorf("%q: a node with this file would not start: %v", text, err)
			continue
		}
		if got := errors.Join(cfg.Doubts, Check(cfg)); !errorMatches(got, want) {
			t.Errorf("%q: got %v, want %q", text, got, want)
		}
		k := withPodSettings(cfg, nodeagent.Config{})
		m, err := node.New(node.Config{RootDir: cfg.StateDir, EvictionHard: k.EvictionHard, Eviction: k.Eviction})
		if err != nil {
			t.Fatal(err)
		}
		short, _ := m.Shortages(v1.NodeMemoryPressure)
		if left := m.Allocatable(); len(short) > 0 || left.Memory().IsZero() || left.StorageEphemeral().IsZero() {
			t.Errorf("%q: got the shortages %v and allocatable %v, want a usable node", text, short, left)
		}
	}
}
