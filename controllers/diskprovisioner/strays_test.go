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
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/disks"
)

// claimOf is a claim that has the volume of that name, or none.
func claimOf(uid, volume string) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "of-" + uid, UID: types.UID(uid)}, Spec: corev1.PersistentVolumeClaimSpec{VolumeName: volume}}
}

func volumeOn(node, name, claim string) *corev1.PersistentVolume {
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

func TestAStrayIsWorthlessOnlyIfItsClaimHasAnother(t *testing.T) {
	type all = []apiruntime.Object
	blank := disks.Listed{Handle: "default/pvc-1", Size: 1 << 30, FSType: "ext4", Owner: disks.Owner{Cluster: "here", Claim: "default/of-1"}, Blank: true}
	with := func(f func(*disks.Listed)) disks.Listed { v := blank; f(&v); return v }
	elsewhere := all{claimOf("1", "pvc-1-1"), volumeOn("b", "pvc-1-1", "1")}
	for name, c := range map[string]struct {
		v     disks.Listed
		there all
		want  verdict
	}{
		"its claim has another":                 {blank, elsewhere, worthless},
		"its claim has somebody else's":         {blank, all{claimOf("1", "nfs"), &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "nfs"}, Spec: corev1.PersistentVolumeSpec{ClaimRef: &corev1.ObjectReference{UID: "1"}}}}, worthless},
		"a later attempt":                       {with(func(v *disks.Listed) { v.Handle = "default/pvc-1-2" }), elsewhere, worthless},
		"written to":                            {with(func(v *disks.Listed) { v.Blank = false }), elsewhere, unknown},
		"of another cluster":                    {with(func(v *disks.Listed) { v.Owner.Cluster = "there" }), elsewhere, unknown},
		"of a cluster that nobody knows":        {with(func(v *disks.Listed) { v.Owner.Cluster = "" }), elsewhere, unknown},
		"its claim waits":                       {blank, all{claimOf("1", "")}, expected},
		"its claim waits, and it is written to": {with(func(v *disks.Listed) { v.Blank = false }), all{claimOf("1", "")}, expected},
		"its claim is gone, or newer":           {blank, all{claimOf("2", "")}, unknown},
		"its claim lost its object":             {blank, all{claimOf("1", "pvc-1")}, unknown},
		"its claim's volume is another's":       {blank, all{claimOf("1", "pvc-9"), volumeOn("b", "pvc-9", "9")}, unknown},
		"its host has a new name":               {blank, all{claimOf("1", "pvc-1"), volumeOn("old", "pvc-1", "1")}, unknown},
		"it has an object":                      {blank, all{volumeOn("a", "pvc-1", "1")}, expected},
		"it has an object for any node":         {blank, all{volumeOn("", "pvc-1", "1")}, expected},
		"made by hand":                          {disks.Listed{Handle: "default/db", Blank: true}, nil, unknown},
	} {
		var volumes []corev1.PersistentVolume
		var claims []corev1.PersistentVolumeClaim
		for _, o := range c.there {
			switch o := o.(type) {
			case *corev1.PersistentVolume:
				volumes = append(volumes, *o)
			case *corev1.PersistentVolumeClaim:
				claims = append(claims, *o)
			}
		}
		if got := judge(c.v, "a", "here", volumes, claims); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
		if got := judge(c.v, "a", "", volumes, claims); got == worthless {
			t.Errorf("%s: worthless to a cluster that does not know itself", name)
		}
	}
}

// disk is one node's, as Nodes.
type disk struct {
	volumes map[string]disks.Listed
	deleted func(handle string) error // asked before
	down    error
}

func (*disk) Pools(context.Context, string) ([]disks.Pool, error) { return nil, nil }

func (d *disk) Volumes(context.Context, string) ([]disks.Listed, error) {
	return slices.Collect(maps.Values(d.volumes)), d.down
}

func (d *disk) Call(_ context.Context, _, method string, request, _ proto.Message) error {
	if method != disks.DeleteUntouched {
		return errors.New("who asks for " + method + " takes data for worthless")
	}
	handle := request.(*csi.DeleteVolumeRequest).VolumeId
	if d.deleted != nil {
		if err := d.deleted(handle); err != nil {
			return err
		}
	}
	delete(d.volumes, handle)
	return nil
}

type noQueue struct{}

func (noQueue) Add(string)                     {}
func (noQueue) AddAfter(string, time.Duration) {}

// looker is the part of the controller that looks for strays on node a; its caches are empty.
func looker(t *testing.T, d *disk, there ...apiruntime.Object) (*controller, *runtimetest.Cluster, *runtimetest.Clock) {
	t.Helper()
	k := runtimetest.New(t, append(there, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: "here"}})...)
	now := runtimetest.NewClock(time.Now())
	c := &controller{client: k.Clientset, disks: d, queue: noQueue{}, said: runtime.NewNotices(k.Events), clock: now, strays: map[string]strays{},
		classes: k.Informers.Storage().V1().StorageClasses().Lister()}
	var err error
	if c.onNode, err = runtime.NewIndex(k.Informers.Core().V1().PersistentVolumes().Informer(), "disks-node", func(*corev1.PersistentVolume) []string { return nil }); err != nil {
		t.Fatal(err)
	}
	return c, k, now
}

var nodeA = &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a", UID: "a"}}

// look lets the time pass in which a stray has to be one, and returns the error of the last look.
func look(t *testing.T, c *controller, now *runtimetest.Clock) (err error) {
	t.Helper()
	for range 5 {
		err = c.seekStrays(t.Context(), nodeA)
		now.Step(between)
	}
	return err
}

// have compares what is on the disk, and which PersistentVolumes were made.
func have(t *testing.T, k *runtimetest.Cluster, d *disk, disk, objects string) {
	t.Helper()
	list, err := k.Tracker().List(corev1.SchemeGroupVersion.WithResource("persistentvolumes"), corev1.SchemeGroupVersion.WithKind("PersistentVolume"), "")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, v := range list.(*corev1.PersistentVolumeList).Items {
		if v.Labels[foundKey] != "" {
			names = append(names, v.Name)
			if v.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain || v.Labels[foundKey] != "a" || nodeOf(&v) != "a" {
				t.Errorf("%s is not kept: %+v", v.Name, v)
			}
		}
	}
	if got := strings.Join(slices.Sorted(maps.Keys(d.volumes)), " "); got != disk {
		t.Errorf("on the disk: %q, want %q; %q", got, disk, k.Events.All())
	}
	if got := strings.Join(names, " "); got != objects {
		t.Errorf("objects made: %q, want %q; %q", got, objects, k.Events.All())
	}
}

func one(handle string, blank bool) *disk {
	return &disk{volumes: map[string]disks.Listed{handle: {Handle: handle, Size: 1 << 30, FSType: "ext4", Owner: disks.Owner{Cluster: "here", Claim: "default/of-1"}, Blank: blank}}}
}

func served1() []apiruntime.Object {
	return []apiruntime.Object{claimOf("1", "pvc-1-1"), volumeOn("b", "pvc-1-1", "1")}
}

func TestNothingIsDoneAboutAStrayBeforeItsTime(t *testing.T) {
	d := one("default/pvc-1", true)
	c, k, now := looker(t, d, served1()...)
	for since := time.Duration(0); since < strayed; since += between {
		if err := c.seekStrays(t.Context(), nodeA); err != nil {
			t.Fatal(err)
		}
		have(t, k, d, "default/pvc-1", "")
		now.Jump(100 * 24 * time.Hour) // the host's clock is set
		now.Step(between)
	}
	if err := c.seekStrays(t.Context(), nodeA); err != nil {
		t.Fatal(err)
	}
	have(t, k, d, "", "")
}

// TestAStrayThatIsWrittenToMeanwhileIsKept: the node said that it was empty, and a person mounted it since.
func TestAStrayThatIsWrittenToMeanwhileIsKept(t *testing.T) {
	d := one("default/pvc-1", true)
	d.deleted = func(string) error {
		return status.Error(codes.AlreadyExists, "volume pvc-1 may have been written to")
	}
	c, k, now := looker(t, d, served1()...)
	if err := look(t, c, now); err != nil {
		t.Fatal(err)
	}
	have(t, k, d, "default/pvc-1", "pvc-1")
}

// TestAStrayIsAskedForAgain where its pool's disk is away, or somebody has it open: neither says that it holds data.
func TestAStrayIsAskedForAgain(t *testing.T) {
	d := one("default/pvc-1", true)
	d.deleted = func(string) error { return status.Error(codes.FailedPrecondition, "pool default: /data is missing") }
	c, k, now := looker(t, d, served1()...)
	if err := look(t, c, now); err == nil {
		t.Error("nobody hears of it")
	}
	have(t, k, d, "default/pvc-1", "")
	d.deleted = nil
	if err := look(t, c, now); err != nil {
		t.Fatal(err)
	}
	have(t, k, d, "", "")
}

// TestAClaimGetsItsVolumeWhileStraysAreSought: whenever it does, the volume is neither deleted nor taken for nobody's.
func TestAClaimGetsItsVolumeWhileStraysAreSought(t *testing.T) {
	for _, blank := range []bool{true, false} {
		for _, before := range []string{"persistentvolumeclaims", "persistentvolumes", "namespaces"} {
			d := one("default/pvc-1", blank)
			c, k, now := looker(t, d, claimOf("1", ""))
			done := false
			k.PrependReactor("*", before, func(a clienttesting.Action) (bool, apiruntime.Object, error) {
				if a.GetVerb() == "list" || a.GetVerb() == "get" {
					if !done {
						done = true
						if err := errors.Join(k.Tracker().Create(corev1.SchemeGroupVersion.WithResource("persistentvolumes"), volumeOn("a", "pvc-1", "1"), ""),
							k.Tracker().Update(corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims"), claimOf("1", "pvc-1"), "default")); err != nil {
							t.Error(err)
						}
					}
				}
				return false, nil, nil
			})
			if err := look(t, c, now); err != nil || !done {
				t.Fatal(err, done)
			}
			have(t, k, d, "default/pvc-1", "")
		}
	}
}

// TestWhoCannotSeeAllDoesNothing: the API server fails, or answers with a part; the node does not answer.
func TestWhoCannotSeeAllDoesNothing(t *testing.T) {
	part := metav1.ListMeta{Continue: "more"}
	for name, c := range map[string]struct {
		verb, resource string
		answer         apiruntime.Object
		down           error
	}{
		"no volumes":           {"list", "persistentvolumes", nil, nil},
		"a part of all volume": {"list", "persistentvolumes", &corev1.PersistentVolumeList{ListMeta: part}, nil},
		"no claims":            {"list", "persistentvolumeclaims", nil, nil},
		"a part of all claims": {"list", "persistentvolumeclaims", &corev1.PersistentVolumeClaimList{ListMeta: part}, nil},
		"no cluster":           {"get", "namespaces", nil, nil},
		"no node":              {"list", "nodes", nil, errors.New("connection reset")},
	} {
		t.Run(name, func(t *testing.T) {
			for _, blank := range []bool{true, false} {
				d := one("default/pvc-1", blank)
				d.down = c.down
				looks, k, now := looker(t, d, served1()...)
				k.PrependReactor(c.verb, c.resource, func(clienttesting.Action) (bool, apiruntime.Object, error) {
					if c.answer == nil {
						return true, nil, errors.New("no leader")
					}
					return true, c.answer, nil
				})
				want := "no leader"
				if c.down != nil {
					want = c.down.Error()
				} else if c.answer != nil {
					want = "lists only some"
				}
				if err := look(t, looks, now); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want an error with %q", err, want)
				}
				have(t, k, d, "default/pvc-1", "")
			}
		})
	}
}

// TestOneStrayDoesNotHoldUpTheOthers, nor does what a node makes up.
func TestOneStrayDoesNotHoldUpTheOthers(t *testing.T) {
	d := one("default/pvc-1", true)
	for handle, v := range map[string]disks.Listed{
		"default/pvc-1-2": {Owner: disks.Owner{Cluster: "here"}, Blank: true}, "default/used": {Owner: disks.Owner{Claim: "a/b/c"}}, "default/Upper_Case": {},
		"../etc": {}, "default/minus": {Size: -1},
	} {
		v.Handle, v.Size = handle, v.Size+1
		d.volumes[handle] = v
	}
	d.deleted = func(handle string) error {
		if handle == "default/pvc-1" {
			return errors.New("connection reset")
		}
		return nil
	}
	c, k, now := looker(t, d, served1()...)
	if err := look(t, c, now); err == nil || !strings.Contains(err.Error(), "default/pvc-1, which nobody has") {
		t.Error(err)
	}
	list, err := k.CoreV1().PersistentVolumes().List(t.Context(), metav1.ListOptions{LabelSelector: foundKey})
	if err != nil {
		t.Fatal(err)
	}
	var handles []string
	for _, v := range list.Items {
		handles = append(handles, v.Spec.CSI.VolumeHandle)
		if ref := v.Spec.ClaimRef; ref.Namespace != "default" || ref.Name != v.Name {
			t.Errorf("%+v", ref)
		}
	}
	slices.Sort(handles)
	if got := strings.Join(handles, " "); got != "default/Upper_Case default/used" {
		t.Errorf("objects for %s", got)
	}
	if _, there := d.volumes["default/pvc-1-2"]; there {
		t.Error("an empty one stays, for another could not be deleted")
	}
}
