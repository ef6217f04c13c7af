package nodeagent

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedPodRecords_OpenWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		outcomes := outcomeStore{dir: filepath.Join(host.NodeDir, OutcomesDir)}
		for _, file := range host.Glob(host.NodeDir + "/finished-pods/*.json") {
			host.WantWhole(host.Read(file), outcomes.load(types.UID(strings.TrimSuffix(filepath.Base(file), ".json"))))
		}
		terminations := terminationStore{dir: host.NodeDir + "/pods"}
		for _, file := range host.Glob(host.NodeDir + "/pods/*.ended") {
			stop, _ := terminations.load(types.UID(strings.TrimSuffix(filepath.Base(file), ".ended")))
			host.WantWhole(host.Read(file), terminationRecord{stop.Reason, stop.Message, stop.Disrupted})
		}
		dirs := releasedPodDirs{root: host.NodeDir + "/pods"}
		checkpoints, granted := checkpoint.Store{Dirs: dirs}, newAllocations(dirs.PodDir, slog.Default())
		for _, file := range host.Glob(host.NodeDir + "/pods/*/recall/pod-*.json") {
			uid := types.UID(filepath.Base(filepath.Dir(filepath.Dir(file))))
			pod := checkpoints.LoadPod(uid)
			if pod == nil || !granted.takeOver(pod) {
				t.Fatalf("got the pod %v from %s, want one with its resources", pod, file)
			}
			host.WantWhole(host.Read(file), pod)
			host.WantWhole(host.Read(dirs.PodDir(uid)+"/allocation.json"), granted.pods[uid])
		}
	})
}

type releasedPodDirs struct {
	checkpoint.PodDirs
	root string
}

func (d releasedPodDirs) PodDir(uid types.UID) string { return filepath.Join(d.root, string(uid)) }
