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

// mountLikeRuntime applies the mounts of the pod's first container below a new root, which it returns. Like a container
// runtime, it mounts parents first, honors read-only flags and tries to create missing mount points.
func (r *rig) mountLikeRuntime(t *testing.T, p *v1.Pod, extra ...*runtimeapi.Mount) (string, error) {
	t.Helper()
	c := &p.Spec.Containers[0]
	if err := r.Prepare(context.Background(), p); err != nil {
		t.Fatal(err)
	}
	all, err := r.Mounts(context.Background(), p, c, emptyEnvLookup)
	if err != nil {
		t.Fatal(err)
	}
	all = append(all, extra...)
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

// A volume can be mounted inside a read-only volume, and stays mounted when the outer volume's content changes.
func TestMakeMountPoints_NestedVolumes(t *testing.T) {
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
				writeTestFile(t, data+"/precious")
				writeTestFile(t, data+"/file")
				p := pod(v1.Volume{Name: "o", VolumeSource: outer}, v1.Volume{Name: "i", VolumeSource: v1.VolumeSource{HostPath: &v1.HostPathVolumeSource{Path: data}}})
				ms := p.Spec.Containers[0].VolumeMounts
				ms[0].ReadOnly = true
				ms[1].MountPath, ms[1].SubPath = "/o/"+where, sub
				root, err := r.mountLikeRuntime(t, p)
				if err != nil {
					t.Fatal(err)
				}
				inner := root + "/o/" + where
				if sub == "" {
					inner += "/precious"
				}
				for _, value := range []string{"1", "2", "3"} { // each update writes a new version and removes the previous one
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
							t.Errorf("%s: got %q, want %q", f, read(t, root+f), value)
						}
					}
				}
				if _, err := r.mountLikeRuntime(t, p); err != nil { // a container restart
					t.Fatal(err)
				}
				if read(t, inner) != "x" || read(t, data+"/precious") != "x" {
					t.Error("the inner volume disappeared after a restart")
				}
			})
		}
	}
}

// The mounts that noded adds, such as /etc/hosts, also get mount points in a read-only volume.
func TestMakeMountPoints_EtcHostsInsideVolume(t *testing.T) {
	r := newRig(t)
	r.objects.cms["cm"] = map[string]string{"passwd": "root"}
	p := pod(configMap("cm"))
	p.Spec.Containers[0].VolumeMounts[0].MountPath = "/etc"
	hosts := t.TempDir() + "/hosts"
	writeTestFile(t, hosts)
	root, err := r.mountLikeRuntime(t, p, &runtimeapi.Mount{ContainerPath: "/etc/hosts", HostPath: hosts})
	if err != nil {
		t.Fatal(err)
	}
	if read(t, root+"/etc/hosts") != "x" || read(t, root+"/etc/passwd") != "root" {
		t.Error("want both /etc/hosts and the ConfigMap's /etc/passwd in the container")
	}
}

// A symlink that one container creates in an emptyDir must not make noded create a mount point outside the volume.
func TestMakeMountPoints_RejectsSymlinkEscape(t *testing.T) {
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
	if _, err := r.mountLikeRuntime(t, p); !errors.Is(err, unix.EXDEV) {
		t.Errorf("a mount point behind a link that leaves the volume: got %v, want %v", err, unix.EXDEV)
	}
	if _, err := os.Lstat(outside + "/i"); !os.IsNotExist(err) {
		t.Errorf("got %v, want nothing created outside the volume", err)
	}
}
