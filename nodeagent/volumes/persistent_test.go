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
	"k8s.io/apimachinery/pkg/runtime"
	ktesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// claim makes a claim with a volume that is bound to it in the API.
func (r *rig) claim(t *testing.T, name string, src v1.PersistentVolumeSource) {
	t.Helper()
	ctx := context.Background()
	c := &v1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name, UID: "claim-1"},
		Spec: v1.PersistentVolumeClaimSpec{VolumeName: "pv-" + name}, Status: v1.PersistentVolumeClaimStatus{Phase: v1.ClaimBound}}
	pv := &v1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv-" + name},
		Spec: v1.PersistentVolumeSpec{PersistentVolumeSource: src, ClaimRef: &v1.ObjectReference{UID: "claim-1"}}}
	if _, err := r.client.CoreV1().PersistentVolumeClaims("ns").Create(ctx, c, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.client.CoreV1().PersistentVolumes().Create(ctx, pv, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}

func claimVolume(name string) v1.Volume {
	return v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{ClaimName: name}}}
}

// The scheduler sends a pod when its claim and the volume name each other; the claim's status says so a moment later.
func TestAClaimWhoseStatusFollowsIsWaitedFor(t *testing.T) {
	r := newRig(t)
	r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: t.TempDir()}})
	early := 2
	r.client.PrependReactor("get", "persistentvolumeclaims", func(a ktesting.Action) (bool, runtime.Object, error) {
		o, err := r.client.Tracker().Get(a.GetResource(), "ns", "c")
		if err != nil || early == 0 {
			return true, o, err
		}
		early--
		c := o.(*v1.PersistentVolumeClaim).DeepCopy()
		c.Status.Phase, c.Annotations = v1.ClaimPending, map[string]string{"pv.kubernetes.io/bind-completed": "yes"}
		return true, c, nil
	})
	if err := r.Prepare(t.Context(), pod(claimVolume("c"))); err != nil {
		t.Fatal(err)
	}
}

// What a pod writes to a persistent volume is there for the next pod, and outlives the first one's end.
func TestPersistentVolumeOutlivesItsPod(t *testing.T) {
	create := v1.HostPathDirectoryOrCreate
	for kind, src := range map[string]func(path string) v1.PersistentVolumeSource{
		"local": func(path string) v1.PersistentVolumeSource {
			if err := os.Mkdir(path, 0o700); err != nil {
				t.Fatal(err)
			}
			return v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: path}}
		},
		"hostPath": func(path string) v1.PersistentVolumeSource {
			return v1.PersistentVolumeSource{HostPath: &v1.HostPathVolumeSource{Path: path, Type: &create}}
		},
	} {
		t.Run(kind, func(t *testing.T) {
			r := newRig(t)
			data := filepath.Join(t.TempDir(), "data")
			r.claim(t, "c", src(data))
			p := pod(claimVolume("c"))
			if err := r.Prepare(context.Background(), p); err != nil {
				t.Fatal(err)
			}
			ms, err := r.Mounts(context.Background(), p, &p.Spec.Containers[0], nil)
			if err != nil || len(ms) != 1 {
				t.Fatalf("%v, %v", ms, err)
			}
			if err := os.WriteFile(filepath.Join(ms[0].HostPath, "kept"), []byte("x"), 0o600); err != nil {
				t.Fatal(err)
			}
			// Later preparations need no API.
			r.client.ClearActions()
			if err := r.Prepare(context.Background(), p); err != nil || len(r.client.Actions()) > 0 {
				t.Errorf("again: %v, %v", err, r.client.Actions())
			}
			if err := r.Release(context.Background(), p.UID); err != nil {
				t.Fatal(err)
			}
			if got := read(t, filepath.Join(data, "kept")); got != "x" {
				t.Errorf("the volume holds %q", got)
			}
		})
	}
}

func TestPersistentVolumeFollowsTheGroupOfThePod(t *testing.T) {
	prerequisite.Root(t)
	r := newRig(t)
	data := t.TempDir()
	if err := os.WriteFile(filepath.Join(data, "f"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: data}})
	p := pod(claimVolume("c"))
	p.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: new(int64)}
	*p.Spec.SecurityContext.FSGroup = 4711
	if err := r.Prepare(context.Background(), p); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]uint32{".": unix.S_ISGID | 0o070, "f": 0o060} {
		var st unix.Stat_t
		if err := unix.Stat(filepath.Join(data, name), &st); err != nil || st.Mode&want != want || st.Gid != 4711 {
			t.Errorf("%s: mode %o, group %d, %v", name, st.Mode, st.Gid, err)
		}
	}
}

func TestPersistentVolumeThatCannotBeMountedSaysWhy(t *testing.T) {
	for name, c := range map[string]struct {
		src    v1.PersistentVolumeSource
		change func(*v1.PersistentVolumeClaim, *v1.PersistentVolume)
		want   string
	}{
		"other kind": {v1.PersistentVolumeSource{NFS: &v1.NFSVolumeSource{}}, nil, "this kind of volume is not supported by this node"},
		"not there":  {v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: "/nowhere"}}, nil, "/nowhere"},
		"not bound": {v1.PersistentVolumeSource{}, func(c *v1.PersistentVolumeClaim, _ *v1.PersistentVolume) { c.Status.Phase = v1.ClaimPending },
			"not bound"},
		"lost": {v1.PersistentVolumeSource{}, func(c *v1.PersistentVolumeClaim, _ *v1.PersistentVolume) { c.Status.Phase = v1.ClaimLost },
			"PVC c has lost its PersistentVolume pv-c"},
		"another's": {v1.PersistentVolumeSource{}, func(_ *v1.PersistentVolumeClaim, pv *v1.PersistentVolume) { pv.Spec.ClaimRef.UID = "old" },
			"bound to a PVC other than c"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.claim(t, "c", c.src)
			if c.change != nil {
				ctx := context.Background()
				claim, _ := r.client.CoreV1().PersistentVolumeClaims("ns").Get(ctx, "c", metav1.GetOptions{})
				pv, _ := r.client.CoreV1().PersistentVolumes().Get(ctx, "pv-c", metav1.GetOptions{})
				c.change(claim, pv)
				if _, err := r.client.CoreV1().PersistentVolumeClaims("ns").Update(ctx, claim, metav1.UpdateOptions{}); err != nil {
					t.Fatal(err)
				}
				if _, err := r.client.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{}); err != nil {
					t.Fatal(err)
				}
			}
			if err := r.Prepare(context.Background(), pod(claimVolume("c"))); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
