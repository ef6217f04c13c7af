package nodeagent

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/static"
)

func TestOfflineStart_RunsCheckpointsUntilListed(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	stays, deleted, ended, shared := podOf("stays", "-/-/-/-"), podOf("deleted", "2/-/-/-"), podOf("ended", "-/-/-/-"), podOf("shared", "-/-/-/-")
	shared.Spec.Volumes = []v1.Volume{{Name: "v", VolumeSource: v1.VolumeSource{NFS: &v1.NFSVolumeSource{}}}}
	n := agentOn(t, h, dir)
	n.cfg.Remember = RememberWithoutSecrets
	n.rewire()
	for _, p := range []*v1.Pod{stays, deleted, ended, shared} {
		p.ResourceVersion = "100"
		h.run(p)
		n.tell(p)
	}
	ended = ended.DeepCopy()
	ended.DeletionTimestamp, ended.ResourceVersion = new(metav1.Now()), "101"
	n.watch.onPodAddedOrChanged(ended)
	n.workers.get(ended.UID).updateCheckpoint(n.workers.get(ended.UID).snapshot())

	h.boxes[3].Labels = nil // After the reboot, the sandbox of the pod shared is gone.
	n = agentOn(t, h, dir)
	n.cfg.Remember = RememberWithoutSecrets
	n.rewire()
	n.watch.sources.initialPodListReceived.Store(false)
	n.offline.startCheckpointedPods(t.Context(), n.offline.checkpoints.LoadAll())
	if n.OfflinePodCount() != 2 || n.workers.get(stays.UID) == nil || n.workers.get(deleted.UID) == nil {
		t.Fatalf("got offline workers %v, want stays and deleted", n.workers.byUID)
	}
	stays = stays.DeepCopy()
	stays.ResourceVersion = "7" // The cluster was restored from a snapshot.
	n.goOn(deleted)
	n.watch.onPodAddedOrChanged(stays)
	successor := podOf("successor", "2/-/-/-")
	n.watch.onPodAddedOrChanged(successor)
	n.watch.sources.finishInitialList()
	if w := n.workers.get(successor.UID); w == nil || w.ended() || !w.waitsForDisplacedPods() {
		t.Errorf("got successor %+v, want it admitted and waiting for the deleted pod", w)
	}
	if n.workers.get(stays.UID).isGone() || !n.workers.get(deleted.UID).isGone() {
		t.Error("got workers that differ from the API's list, want stays kept and deleted removed")
	}
}

func TestCheckpoint_SecretsOnlyWithRememberAll(t *testing.T) {
	h, dir, p, ctx := newHost(t), t.TempDir(), podOf("p", "-/-/-/-"), context.Background()
	h.run(p)
	n := agentOn(t, h, dir)
	n.cfg.Remember = RememberAll
	n.rewire()
	n.tell(p)
	meta := metav1.ObjectMeta{Name: "x"}
	_, err := n.cfg.Client.CoreV1().Secrets(p.Namespace).Create(ctx, &v1.Secret{ObjectMeta: meta, Data: map[string][]byte{"k": []byte("sesame")}}, metav1.CreateOptions{})
	_, cerr := n.cfg.Client.CoreV1().ConfigMaps(p.Namespace).Create(ctx, &v1.ConfigMap{ObjectMeta: meta, Data: map[string]string{"k": "v"}}, metav1.CreateOptions{})
	if err != nil || cerr != nil {
		t.Fatal(err, cerr)
	}
	// read returns the values that the pod gets, and whether the Secret is on disk.
	read := func(n *rig) (got string, stored bool) {
		o := n.env.facts(n.workers.pods.get(p.UID)).Objects
		if c, err := o.ConfigMap(ctx, p.Namespace, "x"); err == nil {
			got += c.Data["k"]
		}
		if s, err := o.Secret(ctx, p.Namespace, "x"); err == nil {
			got += " " + string(s.Data["k"])
		}
		if _, err := o.Secret(ctx, p.Namespace, "optional"); !apierrors.IsNotFound(err) {
			t.Errorf("missing Secret: got %v, want NotFound", err)
		}
		if err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			b, _ := os.ReadFile(path)
			stored = stored || strings.Contains(string(b), "c2VzYW1l")
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return got, stored
	}
	read(n)
	for _, c := range []struct {
		policy Remember
		want   string
	}{{RememberAll, "v sesame"}, {RememberWithoutSecrets, "v"}} {
		next := agentOn(t, h, dir)
		next.cfg.Remember = c.policy
		next.rewire()
		next.watch.sources.initialPodListReceived.Store(false)
		next.offline.startCheckpointedPods(ctx, next.offline.checkpoints.LoadAll())
		if got, stored := read(next); got != c.want || stored != (c.policy == RememberAll) {
			t.Errorf("policy %d: got %q and Secret on disk %v, want %q and %v", c.policy, got, stored, c.want, c.policy == RememberAll)
		}
	}
	n.offline.checkpoints.Policy = checkpoint.WithoutSecrets
	if got, stored := read(n); got != "v sesame" || stored {
		t.Errorf("online: got %q and Secret on disk %v, want both values and false", got, stored)
	}
}

func TestCheckpoint_BackfilledAfterUpgrade(t *testing.T) {
	h, dir, p := newHost(t), t.TempDir(), podOf("p", "-/-/-/-")
	p.Spec.Containers[0].EnvFrom = []v1.EnvFromSource{{ConfigMapRef: &v1.ConfigMapEnvSource{LocalObjectReference: v1.LocalObjectReference{Name: "x"}}}}
	h.run(p)
	n := agentOn(t, h, dir)
	n.cfg.Remember = RememberWithoutSecrets
	n.rewire()
	if _, err := n.cfg.Client.CoreV1().ConfigMaps(p.Namespace).Create(t.Context(), &v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "x"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	go n.cfg.Services.Informer().Run(t.Context().Done())
	n.tell(p)
	n.env.backfillCheckpoints(t.Context())

	n = agentOn(t, h, dir)
	n.cfg.Remember = RememberWithoutSecrets
	n.rewire()
	n.watch.sources.initialPodListReceived.Store(false)
	n.offline.startCheckpointedPods(t.Context(), n.offline.checkpoints.LoadAll())
	p = n.workers.pods.get(p.UID)
	_, err := n.env.linkedServices(p, nil)
	if _, cerr := n.env.facts(p).Objects.ConfigMap(t.Context(), p.Namespace, "x"); err != nil || cerr != nil {
		t.Error(err, cerr)
	}
}

func TestStaticPod_FollowsManifest(t *testing.T) {
	h, dir, files := newHost(t), t.TempDir(), t.TempDir()
	n := agentOn(t, h, dir)
	save := func(text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(files, "p.yaml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		n.statics.dir.Path = files
		n.statics.sync(n.offline.checkpoints.LoadAll())
		n.statics.sync(nil)
	}
	const text = "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: x}]}}"
	save(text)
	first := n.workers.pods.all()[0]
	h.run(first)
	n.goOn(first)

	n = agentOn(t, h, dir)
	save("{")
	if p := n.workers.pods.get(first.UID); p == nil || n.workers.get(first.UID).isGone() || p.Status.StartTime == nil || len(n.StaticProblems()) != 1 {
		t.Fatalf("invalid manifest after a restart: got pod %v and problems %v, want the pod kept and one problem", p, n.StaticProblems())
	}
	if problems := n.mirrors.Sync(t.Context()); len(problems) > 0 {
		t.Fatal(problems)
	}
	m, err := n.cfg.Client.CoreV1().Pods("default").Get(t.Context(), "p-n1", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	m.UID = "mirror"
	n.watch.onPodAddedOrChanged(m)
	if uid, _ := static.Mirrored(m); uid != first.UID || len(n.workers.byUID) != 1 {
		t.Errorf("got a mirror of %s and %d workers, want a mirror of the static pod and 1 worker", uid, len(n.workers.byUID))
	}

	// Add a modified copy whose file name sorts first.
	copied := filepath.Join(files, "copy of p.yaml")
	if err := os.WriteFile(copied, []byte(strings.Replace(text, "image: x", "image: w", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if save(text); len(n.workers.byUID) != 1 || n.workers.get(first.UID).isGone() || len(n.StaticProblems()) != 1 {
		t.Fatalf("duplicate manifest: got workers %v and problems %v, want the pod kept and one problem", n.workers.byUID, n.StaticProblems())
	}
	if err := os.Remove(copied); err != nil {
		t.Fatal(err)
	}

	save(strings.Replace(text, "image: x", "image: z", 1))
	if !n.workers.get(first.UID).isGone() || len(n.workers.byUID) != 1 {
		t.Fatalf("got workers %v, want only the terminating old pod", n.workers.byUID)
	}
	n.forget(n.workers.get(first.UID))
	n.statics.sync(nil)
	n.mirrors.Sync(t.Context())
	if _, err := n.cfg.Client.CoreV1().Pods("default").Get(t.Context(), "p-n1", metav1.GetOptions{}); !apierrors.IsNotFound(err) || n.workers.pods.all()[0].Spec.Containers[0].Image != "z" {
		t.Errorf("got %v for the old mirror and pods %v, want NotFound and the new image", err, n.workers.pods.all())
	}
}

func TestWatch_IgnoresForgedSourceAnnotation(t *testing.T) {
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	p.Annotations = map[string]string{pods.SourceAnnotation: "file"}
	n.watch.onPodAddedOrChanged(p)
	n.workers.onStatusResponse(p)
	if pods.Static(n.workers.pods.get(p.UID)) {
		t.Error("got a static pod, want the source annotation ignored")
	}
}
