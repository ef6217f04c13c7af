package diskprovisioner

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/disks"
)

const gib = 1 << 30

func readyNode(is corev1.ConditionStatus) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}, Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: is}}}}
}

func TestDecide_ProvisioningSteps(t *testing.T) {
	first, now := ptr.To(storagev1.VolumeBindingWaitForFirstConsumer), ptr.To(storagev1.VolumeBindingImmediate)
	with := func(change func(*claimState)) claimState {
		a := claimState{
			claim: &corev1.PersistentVolumeClaim{
				ObjectMeta: metav1.ObjectMeta{Name: "c", UID: "1", Annotations: map[string]string{volume.AnnSelectedNode: "a"}},
				Spec: corev1.PersistentVolumeClaimSpec{
					AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
					Resources:   corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("8Gi")}},
				},
			},
			class:        &storagev1.StorageClass{Provisioner: disks.Driver, VolumeBindingMode: first},
			selectedNode: readyNode(corev1.ConditionTrue),
			freeSpace: func() []nodeSpace {
				return []nodeSpace{{"a", 3 * gib, false}, {"b", 9 * gib, false}, {"c", 20 * gib, true}}
			},
		}
		change(&a)
		return a
	}
	unselected := func(a *claimState) { a.claim.Annotations, a.selectedNode = nil, nil }
	for name, c := range map[string]struct {
		state claimState
		do    action
		node  string
		why   string
	}{
		"its node is selected": {with(func(*claimState) {}), actionCreate, "a", ""},
		"no node yet":          {with(unselected), actionNone, "", ""},
		"another provisioner":  {with(func(a *claimState) { a.class.Provisioner = "x" }), actionNone, "", ""},
		"no class":             {with(func(a *claimState) { a.class = nil }), actionNone, "", ""},
		"PVC is terminating":   {with(func(a *claimState) { a.claim.DeletionTimestamp = ptr.To(metav1.Now()) }), actionNone, "", ""},
		"it names a volume":    {with(func(a *claimState) { a.claim.Spec.VolumeName = "v" }), actionNone, "", ""},
		"PV created, not bound yet": {with(func(a *claimState) {
			a.pv = &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{ClaimRef: &corev1.ObjectReference{UID: "1"}}}
		}), actionNone, "", ""},
		"placeholder PV exists": {with(func(a *claimState) {
			a.pv = &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{ClaimRef: &corev1.ObjectReference{UID: placeholderClaimUID}}}
		}), actionNewAttempt, "", "being deleted"},
		"its node is gone":      {with(func(a *claimState) { a.selectedNode = nil }), actionReschedule, "a", "node a is gone"},
		"its node is not ready": {with(func(a *claimState) { a.selectedNode = readyNode(corev1.ConditionUnknown) }), actionReschedule, "a", "not ready"},
		"ReadWriteMany":         {with(func(a *claimState) { a.claim.Spec.AccessModes = append(a.claim.Spec.AccessModes, corev1.ReadWriteMany) }), actionReject, "", "ReadWriteMany is not possible"},
		"ReadWriteOncePod": {with(func(a *claimState) {
			a.claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOncePod}
		}), actionCreate, "a", ""},
		"with a selector":             {with(func(a *claimState) { a.claim.Spec.Selector = &metav1.LabelSelector{} }), actionReject, "", "selector"},
		"immediate binding":           {with(func(a *claimState) { unselected(a); a.class.VolumeBindingMode = now }), actionSelectNode, "b", ""},
		"source on another node":      {with(func(a *claimState) { a.source = &dataSource{node: "b"} }), actionSelectNode, "b", ""},
		"source on the selected node": {with(func(a *claimState) { a.source = &dataSource{node: "a"} }), actionCreate, "a", ""},
		"source's node is gone":       {with(func(a *claimState) { a.source, a.selectedNode = &dataSource{node: "a"}, nil }), actionWait, "", "the data source is on its disks"},
		"volume populator": {with(func(a *claimState) {
			a.claim.Spec.DataSourceRef = &corev1.TypedObjectReference{APIGroup: ptr.To("example.com"), Kind: "Image", Name: "i"}
		}), actionNone, "", ""},
		"no node has enough space": {with(func(a *claimState) {
			unselected(a)
			a.class.VolumeBindingMode = now
			a.claim.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse("10Gi")
		}), actionWait, "", "no node has 10 GiB in its pool default: c refused it a moment ago, b has 9 GiB, 1 GiB too little, a has 3 GiB, 7 GiB too little"},
	} {
		s := decideProvisionStep(c.state)
		if s.action != c.do || s.node != c.node || !strings.Contains(s.reason, c.why) || (c.why == "") != (s.reason == "") {
			t.Errorf("%s: got %+v, want %d %q %q", name, s, c.do, c.node, c.why)
		}
	}
}

func TestDecideVolume_ByPhaseAndPolicy(t *testing.T) {
	here := &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
		MatchExpressions: []corev1.NodeSelectorRequirement{{Key: disks.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{"a"}}}}}}}
	for name, c := range map[string]struct {
		phase       corev1.PersistentVolumePhase
		policy      corev1.PersistentVolumeReclaimPolicy
		terminating bool
		has         bool
		on          *corev1.VolumeNodeAffinity
		want        volumeAction
	}{
		"in use":                      {corev1.VolumeBound, corev1.PersistentVolumeReclaimDelete, false, true, here, volumeKeep},
		"in use, made by hand":        {corev1.VolumeBound, corev1.PersistentVolumeReclaimDelete, false, false, here, volumeAddFinalizer},
		"in use, deleted":             {corev1.VolumeBound, corev1.PersistentVolumeReclaimDelete, true, true, here, volumeKeep},
		"released":                    {corev1.VolumeReleased, corev1.PersistentVolumeReclaimDelete, false, true, here, volumeDelete},
		"released, no finalizer":      {corev1.VolumeReleased, corev1.PersistentVolumeReclaimDelete, false, false, here, volumeDelete},
		"released and deleted":        {corev1.VolumeReleased, corev1.PersistentVolumeReclaimDelete, true, true, here, volumeDelete},
		"already deleted from disk":   {corev1.VolumeReleased, corev1.PersistentVolumeReclaimDelete, true, false, here, volumeKeep},
		"released, on no node":        {corev1.VolumeReleased, corev1.PersistentVolumeReclaimDelete, false, true, nil, volumeUndeletable},
		"released, Retain":            {corev1.VolumeReleased, corev1.PersistentVolumeReclaimRetain, false, false, here, volumeKeep},
		"changed to Retain":           {corev1.VolumeBound, corev1.PersistentVolumeReclaimRetain, false, true, here, volumeRemoveFinalizer},
		"deleted, Retain":             {corev1.VolumeReleased, corev1.PersistentVolumeReclaimRetain, true, true, here, volumeRemoveFinalizer},
		"free":                        {corev1.VolumeAvailable, corev1.PersistentVolumeReclaimDelete, false, true, here, volumeKeep},
		"free and deleted":            {corev1.VolumeAvailable, corev1.PersistentVolumeReclaimDelete, true, true, here, volumeDelete},
		"free, deleted, no finalizer": {corev1.VolumeAvailable, corev1.PersistentVolumeReclaimDelete, true, false, here, volumeKeep},
	} {
		v := &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{PersistentVolumeReclaimPolicy: c.policy, NodeAffinity: c.on}, Status: corev1.PersistentVolumeStatus{Phase: c.phase}}
		if c.terminating {
			v.DeletionTimestamp = ptr.To(metav1.Now())
		}
		if c.has {
			v.Finalizers = []string{finalizer}
		}
		if c.phase != corev1.VolumeAvailable {
			v.Spec.ClaimRef = &corev1.ObjectReference{Name: "data", UID: "1"}
		}
		if got := decideVolumeAction(v); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
		// A user may clear the claimRef and set the reclaim policy to Delete in the same update.
		if v.Spec.ClaimRef = nil; !c.terminating && decideVolumeAction(v) == volumeDelete {
			t.Errorf("%s, with the claimRef cleared: got volumeDelete, want the volume kept", name)
		}
	}
}

// As in external-resizer's recovery, an expansion with an unknown outcome is completed before a smaller request is
// considered.
func TestExpansionTarget_CompletesEarlierExpansion(t *testing.T) {
	for name, c := range map[string]struct {
		requested, has, allocated, volume string
		at                                corev1.ClaimResourceStatus
		want                              string
	}{
		"asks for no more":              {"1Gi", "1Gi", "", "1Gi", "", ""},
		"asks for more":                 {"2Gi", "1Gi", "", "1Gi", "", "2Gi"},
		"node is resizing":              {"2Gi", "1Gi", "2Gi", "2Gi", corev1.PersistentVolumeClaimNodeResizePending, ""},
		"raised while node is resizing": {"3Gi", "1Gi", "2Gi", "2Gi", corev1.PersistentVolumeClaimNodeResizeInProgress, ""},
		"node resize infeasible":        {"3Gi", "1Gi", "2Gi", "2Gi", corev1.PersistentVolumeClaimNodeResizeInfeasible, "2Gi"},
		"no response, request lowered":  {"2Gi", "1Gi", "4Gi", "1Gi", corev1.PersistentVolumeClaimControllerResizeInProgress, "4Gi"},
		"no response, request raised":   {"5Gi", "1Gi", "4Gi", "1Gi", corev1.PersistentVolumeClaimControllerResizeInProgress, "5Gi"},
		"refused, request lowered":      {"2Gi", "1Gi", "4Gi", "1Gi", corev1.PersistentVolumeClaimControllerResizeInfeasible, "2Gi"},
		"done, status not written yet":  {"2Gi", "1Gi", "2Gi", "2Gi", corev1.PersistentVolumeClaimControllerResizeInProgress, "2Gi"},
	} {
		storage := func(s string) corev1.ResourceList {
			if s == "" {
				return nil
			}
			return corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(s)}
		}
		claim := &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{UID: "1"},
			Spec:       corev1.PersistentVolumeClaimSpec{Resources: corev1.VolumeResourceRequirements{Requests: storage(c.requested)}},
			Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: storage(c.has), AllocatedResources: storage(c.allocated),
				AllocatedResourceStatuses: map[corev1.ResourceName]corev1.ClaimResourceStatus{corev1.ResourceStorage: c.at}},
		}
		v := &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{Capacity: storage(c.volume), ClaimRef: &corev1.ObjectReference{UID: "1"}}}
		got := ""
		if q := expansionTarget(claim, v); q != nil {
			got = q.String()
		}
		if got != c.want {
			t.Errorf("%s: got target %q, want %q", name, got, c.want)
		}
	}
}

func TestCapacityChanged_IgnoresSmallChanges(t *testing.T) {
	for _, c := range []struct {
		was, is int64
		exact   bool
		want    bool
	}{
		{100 * gib, 99 * gib, false, false}, {100 * gib, 97 * gib, false, true}, {100 * gib, 99 * gib, true, true}, {gib, gib, true, false},
		{32 << 20, 0, false, true}, {0, 32 << 20, false, true}, {gib, gib - 1<<20, false, false},
	} {
		if got := capacityChanged(c.was, c.is, c.exact); got != c.want {
			t.Errorf("%d to %d, exact %t: got %t, want %t", c.was, c.is, c.exact, got, c.want)
		}
	}
}
