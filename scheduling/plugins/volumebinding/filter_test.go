package volumebinding

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

// storageView has the nodes "small", with 700 MiB in each pool, and "large", with 1500 MiB.
type storageView struct {
	*cluster.Cluster
	*schedtest.Objects
}

func newStorageView() storageView {
	v := storageView{schedtest.Cluster([]*corev1.Node{schedtest.Node("small", "1", "1Gi"), schedtest.Node("large", "1", "1Gi")}), &schedtest.Objects{
		Claims: map[string]*corev1.PersistentVolumeClaim{}, Classes: map[string]*storagev1.StorageClass{}, CSIDrivers: map[string]*storagev1.CSIDriver{},
	}}
	for _, c := range []struct{ class, driver, pool string }{
		{"local", disks.Driver, "default"}, {"standard", disks.Driver, ""}, {"fast", disks.Driver, "fast"}, {"other", "other.example", ""}, {"manual", noProvisioner, ""},
	} {
		v.Classes[c.class] = &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: c.class}, Provisioner: c.driver,
			Parameters: map[string]string{disks.ParameterPool: c.pool}, VolumeBindingMode: new(storagev1.VolumeBindingWaitForFirstConsumer)}
		v.CSIDrivers[c.driver] = &storagev1.CSIDriver{Spec: storagev1.CSIDriverSpec{StorageCapacity: new(true)}}
		for node, size := range map[string]string{"small": "700Mi", "large": "1500Mi"} {
			v.Capacities = append(v.Capacities, &storagev1.CSIStorageCapacity{StorageClassName: c.class, Capacity: new(resource.MustParse(size)),
				NodeTopology: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelHostname: node}}})
		}
	}
	return v
}

func (v storageView) addClaim(name, class, size string) *corev1.PersistentVolumeClaim {
	c := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: corev1.PersistentVolumeClaimSpec{
		StorageClassName: &class, Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(size)}}}}
	v.Claims["default/"+name] = c
	return c
}

func podWithClaims(claims ...string) *cluster.Pod {
	return cluster.NewPod(schedtest.Pod("p", "", "", func(p *corev1.Pod) {
		for _, c := range claims {
			p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: c}}})
		}
	}))
}

func (v storageView) wantFeasibleNodes(t *testing.T, p *cluster.Pod, want ...string) {
	t.Helper()
	check, reason := Plugin{}.Prepare(p, v)
	if reason != nil {
		t.Fatalf("the pod is refused: %v", reason.Texts)
	}
	var got []string
	for _, n := range v.Nodes() {
		if check.Fits(n) == nil {
			got = append(got, n.Name)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("the pod fits on %q, want %q", got, want)
	}
}

func (v storageView) reserve(t *testing.T, p *cluster.Pod, node string) (release func()) {
	t.Helper()
	nodes := v.Nodes()
	r, err := Plugin{}.Reserve(p, nodes[slices.IndexFunc(nodes, func(n *cluster.Node) bool { return n.Name == node })], v)
	if err != nil {
		t.Fatal(err)
	}
	return r.Release
}

func TestFilter_AddsUpClaimsOfOnePool(t *testing.T) {
	for name, c := range map[string]struct {
		classA, sizeA, classB, sizeB string
		want                         []string
	}{
		"one class":               {"local", "400Mi", "local", "400Mi", []string{"large"}},
		"two classes of one pool": {"local", "400Mi", "standard", "400Mi", []string{"large"}},
		"two pools":               {"local", "400Mi", "fast", "400Mi", []string{"large", "small"}},
		"exact fit":               {"local", "350Mi", "local", "350Mi", []string{"large", "small"}},
		"rounded up to MiB":       {"local", "349.5Mi", "local", "350.5Mi", []string{"large"}},
		"another driver":          {"other", "400Mi", "other", "400Mi", []string{"large"}},
	} {
		t.Run(name, func(t *testing.T) {
			v := newStorageView()
			v.addClaim("a", c.classA, c.sizeA)
			v.addClaim("b", c.classB, c.sizeB)
			v.wantFeasibleNodes(t, podWithClaims("a", "b"), c.want...)
		})
	}
}

func TestFilter_CountsARepeatedClaimOnce(t *testing.T) {
	v := newStorageView()
	v.addClaim("a", "local", "400Mi")
	v.wantFeasibleNodes(t, podWithClaims("a", "a"), "large", "small")
}

func TestFilter_CountsVolumesBeingCreatedForOtherPods(t *testing.T) {
	v := newStorageView()
	v.addClaim("a", "local", "400Mi")
	v.addClaim("b", "local", "400Mi")
	release := v.reserve(t, podWithClaims("a"), "small")
	v.wantFeasibleNodes(t, podWithClaims("b"), "large")
	release()
	v.wantFeasibleNodes(t, podWithClaims("b"), "large", "small")
}

func TestFilter_PodsSharingAnUnboundClaimGetOneNode(t *testing.T) {
	for _, class := range []string{"local", "manual"} {
		t.Run(class, func(t *testing.T) {
			v := newStorageView()
			for _, node := range []string{"small", "large"} {
				v.PVs = append(v.PVs, &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: node}, Status: corev1.PersistentVolumeStatus{Phase: corev1.VolumeAvailable},
					Spec: corev1.PersistentVolumeSpec{StorageClassName: "manual", Capacity: gibibytes(1), NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{
						NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}}}}}}}})
			}
			v.addClaim("a", class, "400Mi")
			v.reserve(t, podWithClaims("a"), "small")
			v.wantFeasibleNodes(t, podWithClaims("a"), "small")
		})
	}
}

func TestFilter_CloneWaitsForTheNodeOfItsSource(t *testing.T) {
	v := newStorageView()
	clone := v.addClaim("a", "local", "100Mi")
	clone.Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: "PersistentVolumeClaim", Name: "source"}
	v.wantFeasibleNodes(t, podWithClaims("a"))
	clone.Annotations = map[string]string{"volume.kubernetes.io/selected-node": "small"}
	v.wantFeasibleNodes(t, podWithClaims("a"), "small")
}
