package csi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	authenticationv1 "k8s.io/api/authentication/v1"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/csi"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
	"github.com/tripod-cluster/tripod/test/tools/csidriver"
)

func TestMain(m *testing.M) { mountstest.Main(m) }

const driver = "csi.example.com"

// fixture is a node with an in-process CSI driver that creates real mounts.
type fixture struct {
	*Volumes
	t              *testing.T
	client         *fake.Clientset
	drivers        *csi.Drivers
	disk           string
	root           string
	driver         *csidriver.Driver
	csiDriver      *storagev1.CSIDriver
	killDriver     func()        // stops the driver abruptly
	driverExited   chan struct{} // closed when the most recently started driver has exited
	callTimeout    time.Duration // for each driver call
	fsGroupApplied sync.Map
	statusMu       sync.Mutex // serializes Node status updates, because the fake client detects no conflicts
}

type fixtureOption func(*fixture, *csidriver.Config)

func withoutCapability(c ...spec.NodeServiceCapability_RPC_Type) fixtureOption {
	return func(_ *fixture, cfg *csidriver.Config) { cfg.Without = c }
}

func withCSIDriver(change func(*storagev1.CSIDriverSpec)) fixtureOption {
	return func(r *fixture, _ *csidriver.Config) { change(&r.csiDriver.Spec) }
}

func newFixture(t *testing.T, options ...fixtureOption) *fixture {
	t.Helper()
	no, file := false, storagev1.FileFSGroupPolicy
	top, err := os.MkdirTemp("", "csi") // t.TempDir could exceed the length limit of socket paths
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(top) })
	r := &fixture{t: t, disk: top + "/disk", root: top + "/kubelet",
		csiDriver: &storagev1.CSIDriver{ObjectMeta: metav1.ObjectMeta{Name: driver}, Spec: storagev1.CSIDriverSpec{AttachRequired: &no, FSGroupPolicy: &file,
			VolumeLifecycleModes: []storagev1.VolumeLifecycleMode{storagev1.VolumeLifecyclePersistent, storagev1.VolumeLifecycleEphemeral}}},
		client: fake.NewClientset(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "node-1"}})}
	cfg := csidriver.Config{Name: driver, Node: "n1", Dir: r.disk, Die: func() { r.killDriver() }}
	for _, o := range options {
		o(r, &cfg)
	}
	if r.driver, err = csidriver.New(cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, v := range r.driver.Violations() {
			t.Error("CSI specification violation: ", v)
		}
		r.unmountAll() // It also deletes the driver's list of violations.
	})
	r.startDriver()
	r.restartNoded()
	return r
}

// unmountAll cleans up after tests that fail or finish with mounted volumes.
func (r *fixture) unmountAll() {
	for _, dir := range []string{r.root, r.disk} {
		if err := mounts.Remove(dir); err != nil {
			r.t.Error(err)
		}
	}
}

func (r *fixture) driverSocketPath() string {
	return filepath.Join(r.root, "plugins", driver, "csi.sock")
}

// startDriver runs the driver until it is killed.
func (r *fixture) startDriver() {
	if r.driverExited != nil {
		<-r.driverExited // otherwise the old driver could remove the new driver's socket
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	r.driverExited = ended
	go func() {
		defer close(ended)
		if err := r.driver.Serve(ctx, r.driverSocketPath(), ""); !errors.Is(err, context.Canceled) {
			r.t.Error(err)
		}
	}()
	r.killDriver = cancel
	r.t.Cleanup(func() { cancel(); <-ended })
	// The socket's file exists before the driver listens on it.
	poll.UntilNoError(r.t, 20*time.Second, "the driver serves", func() error {
		conn, err := net.Dial("unix", r.driverSocketPath())
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// restartNoded simulates a noded restart, which keeps only the state on disk.
func (r *fixture) restartNoded() {
	r.t.Helper()
	log := slog.New(slog.DiscardHandler)
	r.drivers = csi.New("n1", r.client, log)
	poll.Until(r.t, 20*time.Second, "the driver registers", func() bool { return r.registerDriver() == nil })
	r.Volumes = New(Config{Root: r.root, Node: "n1", Client: r.client, Drivers: r.drivers, Log: log,
		Describe: func(context.Context, string) (*storagev1.CSIDriver, error) { return r.csiDriver, nil },
		Tell:     r.reportInUse, Timeout: r.callTimeout,
		Own: func(_ *kind.Volume, path string) error { r.fsGroupApplied.Store(path, true); return nil },
		Token: func(_ context.Context, _ *v1.Pod, audience string, _ *int64) (authenticationv1.TokenRequestStatus, error) {
			return authenticationv1.TokenRequestStatus{Token: "token for " + audience}, nil
		},
	})
}

func (r *fixture) registerDriver() error {
	return r.drivers.Register(r.t.Context(), plugins.Plugin{Type: "CSIPlugin", Name: driver, Endpoint: r.driverSocketPath(), Versions: []string{"1.0.0"}})
}

func (r *fixture) reportInUse(ctx context.Context) (*v1.Node, error) {
	r.statusMu.Lock()
	defer r.statusMu.Unlock()
	n, err := r.client.CoreV1().Nodes().Get(ctx, "n1", metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	if n.Status.VolumesInUse, err = r.InUse(); err != nil {
		return nil, err
	}
	return r.client.CoreV1().Nodes().UpdateStatus(ctx, n, metav1.UpdateOptions{})
}

// newPodVolume creates a volume in the driver and returns it as a volume of the pod.
func (r *fixture) newPodVolume(pod, name string, change ...func(*v1.PersistentVolume)) *kind.Volume {
	r.t.Helper()
	pv := &v1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv-" + name}, Spec: v1.PersistentVolumeSpec{
		Capacity: v1.ResourceList{v1.ResourceStorage: resource.MustParse("1Mi")}, AccessModes: []v1.PersistentVolumeAccessMode{v1.ReadWriteOnce},
		PersistentVolumeSource: v1.PersistentVolumeSource{CSI: &v1.CSIPersistentVolumeSource{Driver: driver, VolumeHandle: name}}}}
	for _, c := range change {
		c(pv)
	}
	if err := r.driver.Make(name, 1<<20, isBlock(pv)); err != nil {
		r.t.Fatal(err)
	}
	return &kind.Volume{Pod: podWithUID(pod), Name: "data", PV: pv}
}

func isBlock(pv *v1.PersistentVolume) bool {
	return pv.Spec.VolumeMode != nil && *pv.Spec.VolumeMode == v1.PersistentVolumeBlock
}

func setBlockMode(pv *v1.PersistentVolume) {
	block := v1.PersistentVolumeBlock
	pv.Spec.VolumeMode = &block
}

func podWithUID(uid string) *v1.Pod {
	return &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "pod-" + uid, UID: types.UID(uid)}, Spec: v1.PodSpec{NodeName: "n1", ServiceAccountName: "default"}}
}

// mustMountVolume calls Mount with retries, as a pod worker does.
func (r *fixture) mustMountVolume(v *kind.Volume) kind.Location {
	r.t.Helper()
	var place kind.Location
	var err error
	for range 5 {
		if place, err = r.Mount(r.t.Context(), v); err == nil {
			return place
		}
	}
	r.t.Fatal(err)
	return place
}

func (r *fixture) mustReleasePodVolumes(pod string) {
	r.t.Helper()
	var err error
	for range 5 {
		if err = r.Release(r.t.Context(), types.UID(pod)); err == nil {
			return
		}
	}
	r.t.Fatal(err)
}

// leftoverPaths returns the volume files and mounts that remain below the root directory.
func (r *fixture) leftoverPaths() []string {
	r.t.Helper()
	var out []string
	for _, top := range []string{"pods", "plugins/kubernetes.io"} {
		err := filepath.WalkDir(filepath.Join(r.root, top), func(p string, d fs.DirEntry, err error) error {
			if rel, _ := filepath.Rel(r.root, p); err == nil && (!d.IsDir() || strings.Contains(rel, "pv-") || filepath.Base(p) == "mount" || filepath.Base(p) == "globalmount") {
				out = append(out, rel)
			}
			return nil
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			r.t.Fatal(err)
		}
	}
	at, err := mounts.Below(r.root)
	if err != nil {
		r.t.Fatal(err)
	}
	return append(out, at...)
}

func (r *fixture) expectCleanedUp() {
	r.t.Helper()
	poll.UntilNoError(r.t, 20*time.Second, "all volume files and mounts are removed", func() error {
		errs := r.unstageUnused(r.t.Context())
		if paths := r.leftoverPaths(); len(paths) > 0 {
			errs = append(errs, fmt.Errorf("got leftovers %v, want none", paths))
		}
		return errors.Join(errs...)
	})
	poll.Until(r.t, 20*time.Second, "the in-memory state is empty", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.locksByVolumeKey)+len(r.desiredByVolumeKey)+len(r.pendingNewTargetPaths)+len(r.targetPathsWithoutMount) == 0
	})
}

// callCount counts the calls of a method for a volume.
func (r *fixture) callCount(method, volume string) int {
	n := 0
	for _, c := range r.driver.Calls() {
		if c == method+" "+volume {
			n++
		}
	}
	return n
}

func (r *fixture) writeTestData(path string) {
	r.t.Helper()
	if err := os.WriteFile(path, []byte("precious"), 0o644); err != nil {
		r.t.Fatal(err)
	}
}

func (r *fixture) expectDataIntact(volume string) {
	r.t.Helper()
	if b, err := os.ReadFile(filepath.Join(r.disk, "volumes", volume, "data", "file")); err != nil || string(b) != "precious" {
		r.t.Errorf("file on volume %s: got %q, %v, want the written data", volume, b, err)
	}
}

func csidriverFault(s string) csidriver.Fault { return csidriver.Fault(s) }

// withCallTimeout shortens the call timeout, for drivers that respond only after it has expired.
func withCallTimeout(d time.Duration) fixtureOption {
	return func(r *fixture, _ *csidriver.Config) { r.callTimeout = d }
}
