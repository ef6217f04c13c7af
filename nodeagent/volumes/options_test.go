package volumes

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// updatePV modifies the PersistentVolume of the PVC named c.
func (r *rig) updatePV(t *testing.T, change func(*v1.PersistentVolumeSpec)) {
	t.Helper()
	ctx := context.Background()
	pv, err := r.client.CoreV1().PersistentVolumes().Get(ctx, "pv-c", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	change(&pv.Spec)
	if _, err := r.client.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
}

func TestPersistentVolume_MountOptions(t *testing.T) {
	r, data := newRig(t), t.TempDir()
	r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: data}})
	r.updatePV(t, func(s *v1.PersistentVolumeSpec) { s.MountOptions = []string{"noexec", "nosuid", "discard"} })
	p := pod(claimVolume("c"))
	if err := r.Prepare(context.Background(), p); err != nil {
		t.Fatal(err)
	}
	const want = unix.MS_NOEXEC | unix.MS_NOSUID
	for dir, has := range map[string]int64{r.volumeDir(p.UID, "v"): want, data: 0} {
		var st unix.Statfs_t
		if err := unix.Statfs(dir, &st); err != nil || st.Flags&want != has {
			t.Errorf("%s: got flags %x, %v, want %x", dir, st.Flags, err, has)
		}
	}
	if err := os.WriteFile(filepath.Join(r.volumeDir(p.UID, "v"), "f"), nil, 0o600); err != nil {
		t.Error(err)
	}
}

// The CRI mount must be read-only too, because a runtime may clear the flags of the host's mount.
func TestPersistentVolume_ReadOnlyMountOption(t *testing.T) {
	for option, want := range map[string]bool{"ro": true, "noexec": false} {
		r := newRig(t)
		r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: t.TempDir()}})
		r.updatePV(t, func(s *v1.PersistentVolumeSpec) { s.MountOptions = []string{option} })
		p := pod(claimVolume("c"))
		if err := r.Prepare(context.Background(), p); err != nil {
			t.Fatal(err)
		}
		got, err := r.Mounts(context.Background(), p, &p.Spec.Containers[0], emptyEnvLookup)
		if err != nil || len(got) != 1 || got[0].Readonly != want {
			t.Errorf("%s: got %v, %v, want one mount with Readonly %t", option, got, err, want)
		}
	}
}

// A pod with nodeName bypasses the scheduler, and the path may exist on this host with different data.
func TestPersistentVolume_NodeAffinity(t *testing.T) {
	for host, want := range map[string]string{"here": "", "there": "not on node n1"} {
		r := newRig(t)
		if _, err := r.client.CoreV1().Nodes().Create(context.Background(), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", Labels: map[string]string{v1.LabelHostname: "here"}}}, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: t.TempDir()}})
		r.updatePV(t, func(s *v1.PersistentVolumeSpec) {
			s.NodeAffinity = &v1.VolumeNodeAffinity{Required: &v1.NodeSelector{NodeSelectorTerms: []v1.NodeSelectorTerm{
				{MatchExpressions: []v1.NodeSelectorRequirement{{Key: v1.LabelHostname, Operator: v1.NodeSelectorOpIn, Values: []string{host}}}}}}}
		})
		p := pod(claimVolume("c"))
		p.Spec.NodeName = "n1"
		err := r.Prepare(context.Background(), p)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("affinity to %s: got %v, want %q", host, err, want)
		}
	}
}
