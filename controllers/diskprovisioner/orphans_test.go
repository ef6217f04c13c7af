package diskprovisioner

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	utilcache "k8s.io/apimachinery/pkg/util/cache"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// newTestPVC returns a PVC that is bound to the named volume, or unbound if the name is empty.
func newTestPVC(uid, volume string) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "of-" + uid, UID: types.UID(uid)}, Spec: corev1.PersistentVolumeClaimSpec{VolumeName: volume}}
}

func newPVOnNode(node, name, claim string) *corev1.PersistentVolume {
	v := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PersistentVolumeSpec{
		ClaimRef:               &corev1.ObjectReference{UID: types.UID(claim)},
		PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{Driver: disks.Driver, VolumeHandle: "default/" + name}},
	}}
	if node != "" {
		v.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
			MatchExpressions: []corev1.NodeSelectorRequirement{{Key: disks.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}}}}}}
	}
	return v
}

func TestClassifyOrphan_SupersededOnlyIfPVCHasAnother(t *testing.T) {
	type all = []apiruntime.Object
	blank := disks.VolumeInfo{Handle: "default/pvc-1", Size: 1 << 30, FSType: "ext4", Owner: disks.Owner{Cluster: "here", Claim: "default/of-1"}, Blank: true}
	with := func(f func(*disks.VolumeInfo)) disks.VolumeInfo { v := blank; f(&v); return v }
	elsewhere := all{newTestPVC("1", "pvc-1-1"), newPVOnNode("b", "pvc-1-1", "1")}
	for name, c := range map[string]struct {
		v        disks.VolumeInfo
		existing all
		want     orphanKind
	}{
		"PVC has another volume":            {blank, elsewhere, orphanSuperseded},
		"PVC has another driver's volume":   {blank, all{newTestPVC("1", "nfs"), &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "nfs"}, Spec: corev1.PersistentVolumeSpec{ClaimRef: &corev1.ObjectReference{UID: "1"}}}}, orphanSuperseded},
		"a later attempt":                   {with(func(v *disks.VolumeInfo) { v.Handle = "default/pvc-1-2" }), elsewhere, orphanSuperseded},
		"written to":                        {with(func(v *disks.VolumeInfo) { v.Blank = false }), elsewhere, orphanMayHoldData},
		"of another cluster":                {with(func(v *disks.VolumeInfo) { v.Owner.Cluster = "there" }), elsewhere, orphanMayHoldData},
		"no owner cluster":                  {with(func(v *disks.VolumeInfo) { v.Owner.Cluster = "" }), elsewhere, orphanMayHoldData},
		"PVC is gone during its restore":    {with(func(v *disks.VolumeInfo) { v.Restoring = true }), nil, orphanSuperseded},
		"restore of another cluster":        {with(func(v *disks.VolumeInfo) { v.Restoring, v.Owner.Cluster = true, "there" }), nil, orphanMayHoldData},
		"PVC is pending":                    {blank, all{newTestPVC("1", "")}, orphanHasOrAwaitsPV},
		"PVC is pending, volume written to": {with(func(v *disks.VolumeInfo) { v.Blank = false }), all{newTestPVC("1", "")}, orphanHasOrAwaitsPV},
		"its claim is gone, or newer":       {blank, all{newTestPVC("2", "")}, orphanMayHoldData},
		"PVC lost its PV":                   {blank, all{newTestPVC("1", "pvc-1")}, orphanMayHoldData},
		"PVC's PV is bound to another PVC":  {blank, all{newTestPVC("1", "pvc-9"), newPVOnNode("b", "pvc-9", "9")}, orphanMayHoldData},
		"its host has a new name":           {blank, all{newTestPVC("1", "pvc-1"), newPVOnNode("old", "pvc-1", "1")}, orphanMayHoldData},
		"has a PV":                          {blank, all{newPVOnNode("a", "pvc-1", "1")}, orphanHasOrAwaitsPV},
		"has a PV without node affinity":    {blank, all{newPVOnNode("", "pvc-1", "1")}, orphanHasOrAwaitsPV},
		"made by hand":                      {disks.VolumeInfo{Handle: "default/db", Blank: true}, nil, orphanMayHoldData},
	} {
		var volumes []corev1.PersistentVolume
		var claims []corev1.PersistentVolumeClaim
		for _, o := range c.existing {
			switch o := o.(type) {
			case *corev1.PersistentVolume:
				volumes = append(volumes, *o)
			case *corev1.PersistentVolumeClaim:
				claims = append(claims, *o)
			}
		}
		if got := classifyOrphan(c.v, "a", "here", volumes, claims); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
		if got := classifyOrphan(c.v, "a", "", volumes, claims); got == orphanSuperseded {
			t.Errorf("%s: got orphanSuperseded without a cluster ID, want the volume kept", name)
		}
	}
}

// fakeDisk implements Nodes for a single node.
type fakeDisk struct {
	volumes  map[string]disks.VolumeInfo
	onDelete func(handle string) error // called before each deletion
	listErr  error
}

func (*fakeDisk) Pools(context.Context, string) ([]disks.Pool, error) { return nil, nil }

func (*fakeDisk) Trash(string) disks.Trash { return missingCephTrash{} }

func (d *fakeDisk) Volumes(context.Context, string) ([]disks.VolumeInfo, error) {
	return slices.Collect(maps.Values(d.volumes)), d.listErr
}

func (d *fakeDisk) Call(_ context.Context, _, method string, request, _ proto.Message) error {
	if method != disks.DeleteUntouched {
		return errors.New("got a call of " + method + ", want only DeleteUntouched")
	}
	handle := request.(*csi.DeleteVolumeRequest).VolumeId
	if d.onDelete != nil {
		if err := d.onDelete(handle); err != nil {
			return err
		}
	}
	delete(d.volumes, handle)
	return nil
}

type noopQueue struct{}

func (noopQueue) Add(string)                     {}
func (noopQueue) AddAfter(string, time.Duration) {}

// newOrphanScanner builds the part of the controller that scans node a for orphans. Its caches are empty.
func newOrphanScanner(t *testing.T, d *fakeDisk, existing ...apiruntime.Object) (*controller, *runtimetest.Cluster, *runtimetest.Clock) {
	t.Helper()
	k := runtimetest.New(t, append(existing, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: "here"}})...)
	now := runtimetest.NewClock(time.Now())
	c := &controller{lastTrashed: utilcache.NewLRUExpireCache(1), client: k.Clientset, nodeClient: d, queue: noopQueue{}, events: runtime.NewDedupRecorder(k.Events), clock: now, orphansByNode: map[string]nodeOrphans{},
		classes: k.Informers.Storage().V1().StorageClasses().Lister()}
	var err error
	if c.volumesByNode, err = runtime.NewIndex(k.Informers.Core().V1().PersistentVolumes().Informer(), "disks-node", func(*corev1.PersistentVolume) []string { return nil }); err != nil {
		t.Fatal(err)
	}
	return c, k, now
}

var nodeA = &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a", UID: "a"}}

// scanPastGracePeriod scans until the grace period has passed, and returns the error of the last scan.
func scanPastGracePeriod(t *testing.T, c *controller, now *runtimetest.Clock) (err error) {
	t.Helper()
	for range 5 {
		err = c.scanOrphans(t.Context(), nodeA)
		now.Step(orphanScanInterval)
	}
	return err
}

// checkVolumes checks which volumes are on the disk and which PVs were created.
func checkVolumes(t *testing.T, k *runtimetest.Cluster, d *fakeDisk, wantOnDisk, objects string) {
	t.Helper()
	list, err := k.Tracker().List(corev1.SchemeGroupVersion.WithResource("persistentvolumes"), corev1.SchemeGroupVersion.WithKind("PersistentVolume"), "")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, v := range list.(*corev1.PersistentVolumeList).Items {
		if v.Labels[orphanFoundOnNodeLabel] != "" {
			names = append(names, v.Name)
			if v.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain || v.Labels[orphanFoundOnNodeLabel] != "a" || nodeNameForPV(&v) != "a" {
				t.Errorf("%s: got %+v, want a retained PV on node a", v.Name, v)
			}
		}
	}
	if got := strings.Join(slices.Sorted(maps.Keys(d.volumes)), " "); got != wantOnDisk {
		t.Errorf("volumes on the disk: got %q, want %q; events: %q", got, wantOnDisk, k.Events.All())
	}
	if got := strings.Join(names, " "); got != objects {
		t.Errorf("created PVs: got %q, want %q; events: %q", got, objects, k.Events.All())
	}
}

func diskWithVolume(handle string, blank bool) *fakeDisk {
	return &fakeDisk{volumes: map[string]disks.VolumeInfo{handle: {Handle: handle, Size: 1 << 30, FSType: "ext4", Owner: disks.Owner{Cluster: "here", Claim: "default/of-1"}, Blank: blank}}}
}

func claimBoundElsewhere() []apiruntime.Object {
	return []apiruntime.Object{newTestPVC("1", "pvc-1-1"), newPVOnNode("b", "pvc-1-1", "1")}
}

func TestScanOrphans_WaitsForGracePeriod(t *testing.T) {
	d := diskWithVolume("default/pvc-1", true)
	c, k, now := newOrphanScanner(t, d, claimBoundElsewhere()...)
	for since := time.Duration(0); since < orphanGracePeriod; since += orphanScanInterval {
		if err := c.scanOrphans(t.Context(), nodeA); err != nil {
			t.Fatal(err)
		}
		checkVolumes(t, k, d, "default/pvc-1", "")
		now.Jump(100 * 24 * time.Hour) // a wall clock jump must not shorten the grace period
		now.Step(orphanScanInterval)
	}
	if err := c.scanOrphans(t.Context(), nodeA); err != nil {
		t.Fatal(err)
	}
	checkVolumes(t, k, d, "", "")
}

// The node listed the volume as empty, but someone has mounted it since.
func TestScanOrphans_KeepsVolumeWrittenMeanwhile(t *testing.T) {
	d := diskWithVolume("default/pvc-1", true)
	d.onDelete = func(string) error {
		return status.Error(codes.AlreadyExists, "volume pvc-1 may have been written to")
	}
	c, k, now := newOrphanScanner(t, d, claimBoundElsewhere()...)
	if err := scanPastGracePeriod(t, c, now); err != nil {
		t.Fatal(err)
	}
	checkVolumes(t, k, d, "default/pvc-1", "pvc-1")
}

// The deletion is retried if the pool's disk is missing or the volume is open. Neither means that it holds data.
func TestScanOrphans_RetriesFailedDeletion(t *testing.T) {
	d := diskWithVolume("default/pvc-1", true)
	d.onDelete = func(string) error { return status.Error(codes.FailedPrecondition, "pool default: /data is missing") }
	c, k, now := newOrphanScanner(t, d, claimBoundElsewhere()...)
	if err := scanPastGracePeriod(t, c, now); err == nil {
		t.Error("got no error, want the failed deletion reported")
	}
	checkVolumes(t, k, d, "default/pvc-1", "")
	d.onDelete = nil
	if err := scanPastGracePeriod(t, c, now); err != nil {
		t.Fatal(err)
	}
	checkVolumes(t, k, d, "", "")
}

// Whenever the PVC is bound during a scan, its volume is neither deleted nor treated as an orphan.
func TestScanOrphans_KeepsVolumeBoundDuringScan(t *testing.T) {
	for _, blank := range []bool{true, false} {
		for _, before := range []string{"persistentvolumeclaims", "persistentvolumes", "namespaces"} {
			d := diskWithVolume("default/pvc-1", blank)
			c, k, now := newOrphanScanner(t, d, newTestPVC("1", ""))
			done := false
			k.PrependReactor("*", before, func(a clienttesting.Action) (bool, apiruntime.Object, error) {
				if a.GetVerb() == "list" || a.GetVerb() == "get" {
					if !done {
						done = true
						if err := errors.Join(k.Tracker().Create(corev1.SchemeGroupVersion.WithResource("persistentvolumes"), newPVOnNode("a", "pvc-1", "1"), ""),
							k.Tracker().Update(corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims"), newTestPVC("1", "pvc-1"), "default")); err != nil {
							t.Error(err)
						}
					}
				}
				return false, nil, nil
			})
			if err := scanPastGracePeriod(t, c, now); err != nil || !done {
				t.Fatal(err, done)
			}
			checkVolumes(t, k, d, "default/pvc-1", "")
		}
	}
}

// The scan changes nothing if the API server fails or returns a partial list, or if the node does not respond.
func TestScanOrphans_IncompleteInputChangesNothing(t *testing.T) {
	part := metav1.ListMeta{Continue: "more"}
	for name, c := range map[string]struct {
		verb, resource string
		answer         apiruntime.Object
		listErr        error
	}{
		"PV list fails":         {"list", "persistentvolumes", nil, nil},
		"partial PV list":       {"list", "persistentvolumes", &corev1.PersistentVolumeList{ListMeta: part}, nil},
		"PVC list fails":        {"list", "persistentvolumeclaims", nil, nil},
		"partial PVC list":      {"list", "persistentvolumeclaims", &corev1.PersistentVolumeClaimList{ListMeta: part}, nil},
		"cluster ID unreadable": {"get", "namespaces", nil, nil},
		"node unreachable":      {"list", "nodes", nil, errors.New("connection reset")},
	} {
		t.Run(name, func(t *testing.T) {
			for _, blank := range []bool{true, false} {
				d := diskWithVolume("default/pvc-1", blank)
				d.listErr = c.listErr
				scanner, k, now := newOrphanScanner(t, d, claimBoundElsewhere()...)
				k.PrependReactor(c.verb, c.resource, func(clienttesting.Action) (bool, apiruntime.Object, error) {
					if c.answer == nil {
						return true, nil, errors.New("no leader")
					}
					return true, c.answer, nil
				})
				want := "no leader"
				if c.listErr != nil {
					want = c.listErr.Error()
				} else if c.answer != nil {
					want = "incomplete list"
				}
				if err := scanPastGracePeriod(t, scanner, now); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want an error with %q", err, want)
				}
				checkVolumes(t, k, d, "default/pvc-1", "")
			}
		})
	}
}

// Neither a failed deletion nor an invalid entry in the node's listing blocks the other orphans.
func TestScanOrphans_ContinuesAfterFailure(t *testing.T) {
	d := diskWithVolume("default/pvc-1", true)
	for handle, v := range map[string]disks.VolumeInfo{
		"default/pvc-1-2": {Owner: disks.Owner{Cluster: "here"}, Blank: true}, "default/used": {Owner: disks.Owner{Claim: "a/b/c"}}, "default/Upper_Case": {},
		"../etc": {}, "default/minus": {Size: -1},
	} {
		v.Handle, v.Size = handle, v.Size+1
		d.volumes[handle] = v
	}
	d.onDelete = func(handle string) error {
		if handle == "default/pvc-1" {
			return errors.New("connection reset")
		}
		return nil
	}
	c, k, now := newOrphanScanner(t, d, claimBoundElsewhere()...)
	if err := scanPastGracePeriod(t, c, now); err == nil || !strings.Contains(err.Error(), "orphaned volume default/pvc-1 on node") {
		t.Error(err)
	}
	list, err := k.CoreV1().PersistentVolumes().List(t.Context(), metav1.ListOptions{LabelSelector: orphanFoundOnNodeLabel})
	if err != nil {
		t.Fatal(err)
	}
	var handles []string
	for _, v := range list.Items {
		handles = append(handles, v.Spec.CSI.VolumeHandle)
		if ref := v.Spec.ClaimRef; ref.Namespace != "default" || ref.Name != v.Name {
			t.Errorf("got claimRef %+v, want the PV's name in namespace default", ref)
		}
	}
	slices.Sort(handles)
	if got := strings.Join(handles, " "); got != "default/Upper_Case default/used" {
		t.Errorf("got PVs for %s, want default/Upper_Case default/used", got)
	}
	if _, existing := d.volumes["default/pvc-1-2"]; existing {
		t.Error("default/pvc-1-2 remains, want it deleted although another deletion failed")
	}
}
