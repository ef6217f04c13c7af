package volumes

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// emptyDirFixture is a running pod that has written a file to its disk-backed emptyDir.
type emptyDirFixture struct {
	*rig
	pod                        *v1.Pod
	containerPath, kubeletPath string
}

func startEmptyDirPod(t *testing.T, r *rig) emptyDirFixture {
	p := pod(emptyDir("v", v1.StorageMediumDefault))
	p.Spec.Containers[0].VolumeMounts = append(p.Spec.Containers[0].VolumeMounts, v1.VolumeMount{Name: "v", MountPath: "/sub", SubPath: "sub"})
	r.Warn = func(_ *v1.Pod, _, message string) { t.Errorf("got the warning %q, want none", message) }
	requireNoErrors(t, r.Prepare(t.Context(), p))
	f := emptyDirFixture{r, p, t.TempDir(), findVolume(t, r.KubeletPods, p.UID, "v")}
	requireNoErrors(t, mounts.Bind(r.volumeDir(p.UID, "v"), f.containerPath, false))
	t.Cleanup(func() { requireNoErrors(t, unix.Unmount(f.containerPath, unix.MNT_DETACH)) })
	requireNoErrors(t, os.Mkdir(f.containerPath+"/sub", 0o700), os.WriteFile(f.containerPath+"/sub/file", make([]byte, 1<<20), 0o600))
	return f
}

// expectData checks that a restarted container, an add-on and the size limit all see the running container's file.
func (f emptyDirFixture) expectData(t *testing.T) {
	t.Helper()
	requireNoErrors(t, f.Prepare(t.Context(), f.pod))
	restarted := must(f.Mounts(t.Context(), f.pod, &f.pod.Spec.Containers[0], emptyEnvLookup))
	for _, dir := range []string{restarted[0].HostPath + "/sub", restarted[1].HostPath, f.kubeletPath + "/sub"} {
		if !sameFile(dir+"/file", f.containerPath+"/sub/file") {
			t.Errorf("%s does not have the running container's file", dir)
		}
	}
	if got := must(f.Space(t.Context(), f.pod, &f.pod.Spec.Volumes[0], 0)).Used; got < 1<<20 || got > 2<<20 {
		t.Errorf("got a usage of %d bytes, want about 1 MiB", got)
	}
}

func newFileSystem(t *testing.T) string {
	dir := t.TempDir()
	requireNoErrors(t, mounts.Memory(dir, 0))
	t.Cleanup(func() { requireNoErrors(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

func TestEmptyDir_PlainDirectoryUnlessStateDirIsOnAnotherMount(t *testing.T) {
	for _, separate := range []bool{false, true} {
		r := newKubeletRig(t)
		if separate {
			r.root = newFileSystem(t)
		}
		f := startEmptyDirPod(t, r)
		f.expectData(t)
		requireNoErrors(t, r.UnmountStorage(t.Context(), f.pod.UID))
		f.expectData(t)
		if got := must(mounts.Is(f.kubeletPath)); got != separate || !isDirectory(f.kubeletPath) {
			t.Errorf("got mounted=%t, want a directory with mounted=%t", got, separate)
		}
		requireNoErrors(t, r.Release(t.Context(), f.pod.UID))
		if hasEntries(r.KubeletPods) || hasEntries(r.root) {
			t.Error("got files after Release, want none")
		}
	}
}

func TestEmptyDir_BindMountFromBeforeTheUpgrade(t *testing.T) {
	f := startEmptyDirPod(t, newKubeletRig(t))
	state := f.volumeDir(f.pod.UID, "v")
	requireNoErrors(t, os.Remove(state), os.Rename(f.kubeletPath, state), os.Mkdir(f.kubeletPath, 0o750), mounts.Bind(state, f.kubeletPath, true))
	f.expectData(t)
	requireNoErrors(t, unix.Unmount(f.kubeletPath, 0)) // The host loses power.
	f.expectData(t)
}

func TestEmptyDir_LinkOrDataIsMissing(t *testing.T) {
	f := startEmptyDirPod(t, newKubeletRig(t))
	requireNoErrors(t, os.Remove(f.volumeDir(f.pod.UID, "v")), f.UnmountStorage(t.Context(), f.pod.UID))
	f.expectData(t)
	requireNoErrors(t, os.RemoveAll(f.KubeletPods), f.Prepare(t.Context(), f.pod))
	if got := must(os.Stat(f.kubeletPath)).Mode().Perm(); got != 0o777 {
		t.Errorf("got mode %o, want a new volume with mode 777", got)
	}
}

func TestEmptyDir_RemovalOfThePackageKeepsData(t *testing.T) {
	prerequisite.Programs(t, "findmnt")
	for _, stateDirMoved := range []bool{false, true} {
		f := startEmptyDirPod(t, newKubeletRig(t))
		if stateDirMoved {
			f.root = newFileSystem(t)
			f.expectData(t)
		}
		top := filepath.Dir(f.KubeletPods)
		script := strings.NewReplacer("/var/lib/kubelet", top, "/run/noded", top, "/var/", top+"/var/", "/run/", top+"/run/", "/etc/", top+"/etc/").
			Replace(read(t, "../../packaging/deb/noded.postrm"))
		if out, err := exec.Command("sh", "-c", script, "postrm", "remove").CombinedOutput(); err != nil {
			t.Fatalf("postrm: %v: %s", err, out)
		}
		// This noded runs a little longer. The data must not be in the plugin's directory afterwards.
		requireNoErrors(t, f.Prepare(t.Context(), f.pod), mounts.Remove(filepath.Dir(f.kubeletPath)))
		state := f.volumeDir(f.pod.UID, "v")
		if !sameFile(state+"/sub/file", f.containerPath+"/sub/file") || !stateDirMoved && !isDirectory(state) {
			t.Errorf("stateDir moved=%t: %s is not the running container's directory", stateDirMoved, state)
		}
		requireNoErrors(t, os.Remove(f.downgradeMarker)) // The package is installed again.
		f.expectData(t)
		requireNoErrors(t, f.Release(t.Context(), f.pod.UID))
	}
}

func TestEmptyDir_LeftByKubeletIsKept(t *testing.T) {
	r := newKubeletRig(t)
	p := pod(emptyDir("v", v1.StorageMediumDefault))
	dir := r.kubeletDir(p.UID).path("volumes", emptyDirPlugin, "v")
	requireNoErrors(t, os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/file", []byte("kubelet"), 0o600))
	if got := r.Pods(); len(got) > 0 {
		t.Errorf("got the pods %q to clean up, want none", got)
	}
	requireNoErrors(t, r.Prepare(t.Context(), p), r.UnmountStorage(t.Context(), p.UID), r.Release(t.Context(), p.UID))
	if got := read(t, dir+"/file"); got != "kubelet" {
		t.Errorf("got %q, want the kubelet's file", got)
	}
}
