package volumes

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// container mounts what the pod's first container is to have, below a root of its own and in a runtime's manner: the outer
// ones first, none writable that is not to be, and what there is nothing to mount on is made. It returns the root.
func (r *rig) container(t *testing.T, p *v1.Pod, own ...*runtimeapi.Mount) (string, error) {
	t.Helper()
	c := &p.Spec.Containers[0]
	if err := r.Prepare(context.Background(), p); err != nil {
		t.Fatal(err)
	}
	all, err := r.Mounts(context.Background(), p, c, noVariables)
	if err != nil {
		t.Fatal(err)
	}
	all = append(all, own...)
	if err := r.MakeMountPoints(p, c, all); err != nil {
		return "", err
	}
	root := t.TempDir()
	if err := errors.Join(unix.Mount("tmpfs", root, "tmpfs", 0, ""), unix.Mount("", root, "", unix.MS_PRIVATE, "")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(root, unix.MNT_DETACH) })
	slices.SortStableFunc(all, func(a, b *runtimeapi.Mount) int {
		return cmp.Compare(strings.Count(a.ContainerPath, "/"), strings.Count(b.ContainerPath, "/"))
	})
	for _, m := range all {
		fi, err := os.Stat(m.HostPath)
		if err != nil {
			t.Fatal(err)
		}
		on := root + m.ContainerPath
		if _, err := os.Stat(on); err != nil {
			if err := os.MkdirAll(filepath.Dir(on), 0o755); err != nil {
				return root, err
			}
			if fi.IsDir() {
				err = os.Mkdir(on, 0o755)
			} else {
				err = os.WriteFile(on, nil, 0o644)
			}
			if err != nil {
				return root, err
			}
		}
		if err := errors.Join(unix.Mount(m.HostPath, on, "", unix.MS_BIND|unix.MS_REC, ""), unix.Mount("", on, "", unix.MS_SLAVE|unix.MS_REC, "")); err != nil {
			return root, err
		}
		if m.Readonly {
			if err := unix.Mount("", on, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""); err != nil {
				return root, err
			}
		}
	}
	return root, nil
}

// One volume can be mounted below another whatever kind the outer one is of, and stays there when that changes.
func TestAVolumeIsMountedBelowAnother(t *testing.T) {
	key := []v1.KeyToPath{{Key: "a", Path: "a"}, {Key: "a", Path: "deep/er/a"}}
	named := v1.LocalObjectReference{Name: "o"}
	label := []v1.DownwardAPIVolumeFile{{Path: "a", FieldRef: &v1.ObjectFieldSelector{FieldPath: "metadata.labels['a']"}}, {Path: "deep/er/a", FieldRef: &v1.ObjectFieldSelector{FieldPath: "metadata.labels['a']"}}}
	for kind, outer := range map[string]v1.VolumeSource{
		"configMap":   {ConfigMap: &v1.ConfigMapVolumeSource{LocalObjectReference: named, Items: key}},
		"secret":      {Secret: &v1.SecretVolumeSource{SecretName: "o", Items: key}},
		"downwardAPI": {DownwardAPI: &v1.DownwardAPIVolumeSource{Items: label}},
		"projected": {Projected: &v1.ProjectedVolumeSource{Sources: []v1.VolumeProjection{
			{Secret: &v1.SecretProjection{LocalObjectReference: named, Items: key[:1]}}, {ConfigMap: &v1.ConfigMapProjection{LocalObjectReference: named, Items: key[1:]}}}}},
		"read-only emptyDir": {EmptyDir: &v1.EmptyDirVolumeSource{}},
	} {
		for where, sub := range map[string]string{"i": "", "deep/i": "", "deep/er/i": "", "new/and/deep": "", "a": "", "deep/er/b": "file", "c": "file", "deep": ""} {
			t.Run(kind+"/"+strings.ReplaceAll(where, "/", "-"), func(t *testing.T) {
				defer unix.Umask(unix.Umask(0o077))
				r := newRig(t)
				set := func(value string) {
					r.objects.cms["o"], r.objects.sec["o"] = map[string]string{"a": value}, map[string][]byte{"a": []byte(value)}
				}
				set("1")
				data := t.TempDir()
				write(t, data+"/precious")
				write(t, data+"/file")
				p := pod(v1.Volume{Name: "o", VolumeSource: outer}, v1.Volume{Name: "i", VolumeSource: v1.VolumeSource{HostPath: &v1.HostPathVolumeSource{Path: data}}})
				ms := p.Spec.Containers[0].VolumeMounts
				ms[0].ReadOnly = true
				ms[1].MountPath, ms[1].SubPath = "/o/"+where, sub
				root, err := r.container(t, p)
				if err != nil {
					t.Fatal(err)
				}
				inner := root + "/o/" + where
				if sub == "" {
					inner += "/precious"
				}
				for _, value := range []string{"1", "2", "3"} { // each change makes a new version, and removes the last
					set(value)
					p.Labels["a"] = value
					if err := r.Refresh(context.Background(), p); err != nil {
						t.Fatal(err)
					}
					if read(t, inner) != "x" {
						t.Error("the inner volume is gone")
					}
					for _, f := range []string{"/o/a", "/o/deep/er/a"} {
						if outer.EmptyDir == nil && !strings.HasPrefix(f+"/", "/o/"+where+"/") && read(t, root+f) != value {
							t.Errorf("%s: %q, want %q", f, read(t, root+f), value)
						}
					}
				}
				if _, err := r.container(t, p); err != nil { // the next start
					t.Fatal(err)
				}
				if read(t, inner) != "x" || read(t, data+"/precious") != "x" {
					t.Error("a restart took the inner volume from where it was")
				}
			})
		}
	}
}

// What noded itself mounts into containers has its place in such a volume too.
func TestNodedsOwnMountsBelowAVolume(t *testing.T) {
	r := newRig(t)
	r.objects.cms["cm"] = map[string]string{"passwd": "root"}
	p := pod(configMap("cm"))
	p.Spec.Containers[0].VolumeMounts[0].MountPath = "/etc"
	hosts := t.TempDir() + "/hosts"
	write(t, hosts)
	root, err := r.container(t, p, &runtimeapi.Mount{ContainerPath: "/etc/hosts", HostPath: hosts})
	if err != nil {
		t.Fatal(err)
	}
	if read(t, root+"/etc/hosts") != "x" || read(t, root+"/etc/passwd") != "root" {
		t.Error("not both are there")
	}
}

// Who writes to an emptyDir in one container cannot lead noded out of it for another.
func TestMountPointsStayInTheVolume(t *testing.T) {
	r, outside := newRig(t), t.TempDir()
	p := pod(v1.Volume{Name: "o", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{}}}, v1.Volume{Name: "i", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{}}})
	ms := p.Spec.Containers[0].VolumeMounts
	ms[0].ReadOnly, ms[1].MountPath = true, "/o/out/i"
	if err := r.Prepare(context.Background(), p); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(outside, r.volumeDir(p.UID, "o")+"/out"); err != nil {
		t.Fatal(err)
	}
	if _, err := r.container(t, p); !errors.Is(err, unix.EXDEV) {
		t.Errorf("a mount point behind a link that leaves the volume: got %v, want %v", err, unix.EXDEV)
	}
	if _, err := os.Lstat(outside + "/i"); !os.IsNotExist(err) {
		t.Errorf("made outside of the volume: %v", err)
	}
}
