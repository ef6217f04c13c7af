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

	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/static"
)

func TestANodeWithoutPeersRunsItsLastPodsUntilOneAnswers(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	stays, deleted, ended, shared := podOf("stays", "-/-/-/-"), podOf("deleted", "2/-/-/-"), podOf("ended", "-/-/-/-"), podOf("shared", "-/-/-/-")
	shared.Spec.Volumes = []v1.Volume{{Name: "v", VolumeSource: v1.VolumeSource{NFS: &v1.NFSVolumeSource{}}}}
	n := agentOn(t, h, dir)
	n.cfg.Remember = RememberWithoutSecrets
	for _, p := range []*v1.Pod{stays, deleted, ended, shared} {
		p.ResourceVersion = "100"
		h.run(p)
		n.tell(p)
	}
	ended = ended.DeepCopy()
	ended.DeletionTimestamp, ended.ResourceVersion = new(metav1.Now()), "101"
	n.podTold(ended)
	n.workers[ended.UID].remember(n.workers[ended.UID].snapshot())

	h.boxes[3].Labels = nil // the host was off
	n = agentOn(t, h, dir)
	n.cfg.Remember = RememberWithoutSecrets
	n.listed.Store(false)
	n.goAlone(t.Context(), n.shelved())
	if n.Alone() != 2 || n.workers[stays.UID] == nil || n.workers[deleted.UID] == nil {
		t.Fatalf("alone it has %v", n.workers)
	}
	stays = stays.DeepCopy()
	stays.ResourceVersion = "7" // the cluster was restored
	n.goOn(deleted)
	n.podTold(stays)
	successor := podOf("successor", "2/-/-/-")
	n.podTold(successor)
	n.noLongerAlone()
	if w := n.workers[successor.UID]; w == nil || w.ended() || !w.waitsForRoom() {
		t.Errorf("the pod that has the room of a deleted one: %+v", w)
	}
	if n.workers[stays.UID].isGone() || !n.workers[deleted.UID].isGone() {
		t.Error("the pods are not those of the API")
	}
}

func TestSecretsAreOnTheDiskOnlyWhereTheOperatorSaysSo(t *testing.T) {
	h, dir, p, ctx := newHost(t), t.TempDir(), podOf("p", "-/-/-/-"), context.Background()
	h.run(p)
	n := agentOn(t, h, dir)
	n.cfg.Remember = RememberAll
	n.tell(p)
	meta := metav1.ObjectMeta{Name: "x"}
	_, err := n.cfg.Client.CoreV1().Secrets(p.Namespace).Create(ctx, &v1.Secret{ObjectMeta: meta, Data: map[string][]byte{"k": []byte("sesame")}}, metav1.CreateOptions{})
	_, cerr := n.cfg.Client.CoreV1().ConfigMaps(p.Namespace).Create(ctx, &v1.ConfigMap{ObjectMeta: meta, Data: map[string]string{"k": "v"}}, metav1.CreateOptions{})
	if err != nil || cerr != nil {
		t.Fatal(err, cerr)
	}
	// has says what the pod gets, and whether the secret is in a file.
	has := func(n *rig) (got string, stored bool) {
		o := n.facts(n.pods.get(p.UID)).Objects
		if c, err := o.ConfigMap(ctx, p.Namespace, "x"); err == nil {
			got += c.Data["k"]
		}
		if s, err := o.Secret(ctx, p.Namespace, "x"); err == nil {
			got += " " + string(s.Data["k"])
		}
		if _, err := o.Secret(ctx, p.Namespace, "optional"); !apierrors.IsNotFound(err) {
			t.Errorf("what is not there: %v", err)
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
	has(n)
	for _, c := range []struct {
		keep Remember
		want string
	}{{RememberAll, "v sesame"}, {RememberWithoutSecrets, "v"}} {
		next := agentOn(t, h, dir)
		next.cfg.Remember = c.keep
		next.listed.Store(false)
		next.goAlone(ctx, next.shelved())
		if got, stored := has(next); got != c.want || stored != (c.keep == RememberAll) {
			t.Errorf("with %d: %q; in a file: %v", c.keep, got, stored)
		}
	}
	n.cfg.Remember = RememberWithoutSecrets
	if got, stored := has(n); got != "v sesame" || stored {
		t.Errorf("with the API: %q; in a file: %v", got, stored)
	}
}

func TestWhatARunningPodNeededIsKeptAfterAnUpgrade(t *testing.T) {
	h, dir, p := newHost(t), t.TempDir(), podOf("p", "-/-/-/-")
	p.Spec.Containers[0].EnvFrom = []v1.EnvFromSource{{ConfigMapRef: &v1.ConfigMapEnvSource{LocalObjectReference: v1.LocalObjectReference{Name: "x"}}}}
	h.run(p)
	n := agentOn(t, h, dir)
	n.cfg.Remember = RememberWithoutSecrets
	if _, err := n.cfg.Client.CoreV1().ConfigMaps(p.Namespace).Create(t.Context(), &v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "x"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	go n.cfg.Services.Informer().Run(t.Context().Done())
	n.tell(p)
	n.restock(t.Context())

	n = agentOn(t, h, dir)
	n.cfg.Remember = RememberWithoutSecrets
	n.listed.Store(false)
	n.goAlone(t.Context(), n.shelved())
	p = n.pods.get(p.UID)
	_, err := n.linked(p, nil)
	if _, cerr := n.facts(p).Objects.ConfigMap(t.Context(), p.Namespace, "x"); err != nil || cerr != nil {
		t.Error(err, cerr)
	}
}

func TestAStaticPodFollowsItsFile(t *testing.T) {
	h, dir, files := newHost(t), t.TempDir(), t.TempDir()
	n := agentOn(t, h, dir)
	save := func(text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(files, "p.yaml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		n.statics.dir.Path = files
		n.syncStatic(n.shelved())
		n.syncStatic(nil)
	}
	const text = "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: x}]}}"
	save(text)
	first := n.pods.all()[0]
	h.run(first)
	n.goOn(first)

	n = agentOn(t, h, dir)
	save("{")
	if p := n.pods.get(first.UID); p == nil || n.workers[first.UID].isGone() || p.Status.StartTime == nil || len(n.StaticProblems()) != 1 {
		t.Fatalf("with a broken file and a new noded: %v, %v", p, n.StaticProblems())
	}
	if problems := n.mirror(t.Context()); len(problems) > 0 {
		t.Fatal(problems)
	}
	m, err := n.cfg.Client.CoreV1().Pods("default").Get(t.Context(), "p-n1", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	m.UID = "mirror"
	n.podTold(m)
	if uid, _ := static.Mirrored(m); uid != first.UID || len(n.workers) != 1 {
		t.Errorf("the mirror is of %s; %d pods run", uid, len(n.workers))
	}

	// A changed copy, whose name comes first.
	copied := filepath.Join(files, "copy of p.yaml")
	if err := os.WriteFile(copied, []byte(strings.Replace(text, "image: x", "image: w", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if save(text); len(n.workers) != 1 || n.workers[first.UID].isGone() || len(n.StaticProblems()) != 1 {
		t.Fatalf("with two files of one pod: %v, %v", n.workers, n.StaticProblems())
	}
	if err := os.Remove(copied); err != nil {
		t.Fatal(err)
	}

	save(strings.Replace(text, "image: x", "image: z", 1))
	if !n.workers[first.UID].isGone() || len(n.workers) != 1 {
		t.Fatalf("the new one does not wait for the end of the old one: %v", n.workers)
	}
	n.forget(n.workers[first.UID])
	n.syncStatic(nil)
	n.mirror(t.Context())
	if _, err := n.cfg.Client.CoreV1().Pods("default").Get(t.Context(), "p-n1", metav1.GetOptions{}); !apierrors.IsNotFound(err) || n.pods.all()[0].Spec.Containers[0].Image != "z" {
		t.Errorf("the old mirror: %v; it runs %v", err, n.pods.all())
	}
}

func TestAPodOfTheAPICannotPassForAStaticOne(t *testing.T) {
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	p.Annotations = map[string]string{pods.SourceAnnotation: "file"}
	n.podTold(p)
	n.podAnswered(p)
	if pods.Static(n.pods.get(p.UID)) {
		t.Error("it does")
	}
}
