//go:build cluster

package backup

import (
	"encoding/json"
	"strings"
	"testing"

	sb "github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// fetchFiles uses every peer, so that both the leader and the followers serve the commands.
func (s site) fetchFiles(t *testing.T, _ destination) {
	s.operator.Run(t, inWriter+"'ln -sf random /data/link'")
	t.Cleanup(func() { s.operator.Run(t, inWriter+"'rm /data/link'") })
	want := s.writeRandom(t, 1)
	volume := s.backUp(t).ID + " -n default --pvc writer "
	s.writeRandom(t, 1)
	get := "cd /root; controld backup get " + volume
	for _, h := range s.Peers() {
		h.Run(t, "controld backup ls "+volume, "link -> random", "1048576", "records")
		h.Run(t, "rm -f /root/random; "+get+"/random; sha256sum <random", want)
	}
	s.operator.Run(t, "echo mine >/root/random")
	s.operator.ExpectFailure(t, get+"/random", "--overwrite")
	s.operator.ExpectFailure(t, get+"/link -o random --overwrite", "symbolic link")
	s.operator.ExpectFailure(t, get+"/absent/file -o random --overwrite", "has no")
	s.operator.Run(t, "cat /root/random", "mine")
	s.operator.Run(t, get+"/random --overwrite; sha256sum <random", want)
	s.operator.Run(t, get+"/random -o - | sha256sum", want)
}

func (s site) reportUnsupportedVolume(t *testing.T, _ destination) {
	t.Cleanup(func() { s.operator.Run(t, "kubectl delete -f /srv/files/static.yaml --ignore-not-found --timeout=3m") })
	s.operator.Run(t, "kubectl apply -f /srv/files/static.yaml; kubectl wait pvc/static --for=jsonpath={.status.phase}=Bound --timeout=1m")
	expectExit(t, start(t, s.operator, createCommand)(), 2, "annotate the PVC with "+sb.ExcludeAnnotation)
	set := s.sets(t)[0]
	expectVolume(t, set, "default/static", sb.Unsupported)
	if set.State != sb.Partial {
		t.Errorf("got a %s set, want a partial one", set.State)
	}
	s.operator.Run(t, "kubectl annotate pvc static "+sb.ExcludeAnnotation+"=true")
	s.backUp(t)
}

// passSlowHook holds the pre hook of one pod until another volume of its node has been uploaded.
func (s site) passSlowHook(t *testing.T, _ destination) {
	const namespace, inPod = "a-slow", "kubectl -n a-slow exec hooks-0 -- " // Its volume comes before the writer's.
	t.Cleanup(func() { s.deleteNamespace(t, namespace) })
	s.operator.Run(t, "kubectl create namespace a-slow; kubectl -n a-slow apply -f /srv/files/hooks.yaml")
	s.awaitPods(t, namespace)
	s.operator.Run(t, "kubectl -n a-slow annotate pod hooks-0 pre.hook.backup.tripod.dev/timeout=10m; "+inPod+"touch /data/hold")
	snapshots := "ls " + directoryPath + "/tripod-backup/repositories/pvc-" + s.operator.Run(t, "kubectl get pvc writer -o jsonpath={.metadata.uid}") + "-*/snapshots"
	before := s.diskPeer.Run(t, snapshots+" 2>/dev/null | wc -l")
	wait := start(t, s.operator, createCommand)
	s.diskPeer.Await(t, "[ $("+snapshots+" | wc -l) -gt "+before+" ]")
	s.awaitStatus(t, "the status names the slow hook", func(got sb.Status) bool {
		return got.Backup != nil && strings.Contains(got.Backup.Progress.Step, "running the pre hook of pod a-slow/hooks-0")
	})
	s.operator.Run(t, inPod+"rm /data/hold")
	result := wait()
	expectExit(t, result, 0, "")
	var set sb.SetInfo
	testbed.Must(t, json.Unmarshal([]byte(result.Stdout), &set))
	slow, other := expectVolume(t, set, "a-slow/data-hooks-0", sb.Saved), expectVolume(t, set, writerPVC, sb.Saved)
	if !other.Captured.Before(slow.Captured) {
		t.Errorf("got the writer's volume captured at %v, want it before the slow one at %v", other.Captured, slow.Captured)
	}
}
