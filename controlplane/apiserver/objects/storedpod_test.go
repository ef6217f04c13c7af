package objects_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/apitesting/roundtrip"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/apis/core"
	podregistry "k8s.io/kubernetes/pkg/registry/core/pod"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

const (
	asMetadataList = ";as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
	asTable        = ";as=Table;v=v1;g=meta.k8s.io"
)

func (r *rig) putStoredPod(pod *corev1.Pod) int64 {
	return r.putRawValue(pod.Namespace+"/"+pod.Name, testpods.Encode(pod))
}

// putRunningPods stores n realistic pods with all their defaults.
func (r *rig) putRunningPods(n int) {
	for pod := range testpods.Pods(n, max(n/30, 1)) {
		legacyscheme.Scheme.Default(pod)
		r.putStoredPod(pod)
	}
}

// clearRandomFields sets about one in oneIn of the fields below v to their zero value.
func clearRandomFields(rng *rand.Rand, v reflect.Value, oneIn int) {
	switch v.Kind() {
	case reflect.Pointer:
		clearRandomFields(rng, v.Elem(), oneIn)
	case reflect.Slice:
		for i := range v.Len() {
			clearRandomFields(rng, v.Index(i), oneIn)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Field(i); f.CanSet() && rng.IntN(oneIn) == 0 {
				f.SetZero()
			} else if f.CanSet() {
				clearRandomFields(rng, f, oneIn)
			}
		}
	default:
	}
}

// putRandomPods stores realistic pods and pods with every field of the API, of which many lack some defaults.
func (r *rig) putRandomPods(seed uint64, n int) {
	rng := rand.New(rand.NewPCG(seed, 0))
	full := must(roundtrip.CompatibilityTestObject(legacyscheme.Scheme, corev1.SchemeGroupVersion.WithKind("Pod"), nil)).(*corev1.Pod)
	for pod := range testpods.Pods(n, 3) {
		if rng.IntN(4) == 0 {
			pod.Spec, pod.Status = *full.Spec.DeepCopy(), *full.Status.DeepCopy()
		}
		pod.Labels = []map[string]string{nil, pod.Labels, {"a": ""}, {"a": "1", "b": "2"}}[rng.IntN(4)]
		legacyscheme.Scheme.Default(pod)
		clearRandomFields(rng, reflect.ValueOf(&pod.Spec), []int{4, 100, 1e9}[rng.IntN(3)])
		clearRandomFields(rng, reflect.ValueOf(&pod.Status), 6)
		r.putStoredPod(pod)
	}
}

func TestStoredPods_SelectorsMatchUpstream(t *testing.T) {
	r := podRig(t)
	r.putRandomPods(1, 60)
	upstream := r.startUpstreamCacher()
	var all core.PodList
	if err := upstream.GetList(t.Context(), root, podListOptions("", "", 0), &all); err != nil {
		t.Fatal(err)
	}
	selectors := map[[2]string]bool{{"a", ""}: true, {"a=", ""}: true, {"a=1,b=2", ""}: true, {"!a", ""}: true}
	for i := range all.Items {
		for field, value := range podregistry.ToSelectableFields(&all.Items[i]) {
			selectors[[2]string{"", fields.OneTermEqualSelector(field, value).String()}] = true
		}
	}
	for s := range selectors {
		ours := r.newResource() // A new one has no attributes from decoded pods.
		var got, want core.PodList
		if err := ours.GetList(t.Context(), root, podListOptions(s[0], s[1], 0), &got); err != nil {
			t.Fatal(err)
		}
		if err := upstream.GetList(t.Context(), root, podListOptions(s[0], s[1], 0), &want); err != nil {
			t.Fatal(err)
		}
		if len(want.Items) == 0 || !reflect.DeepEqual(got.Items, want.Items) {
			t.Errorf("selectors %q: got %d pods, want upstream's %d", s, len(got.Items), len(want.Items))
		}
	}
}

func TestStoredPods_ResponsesMatchUpstream(t *testing.T) {
	const count = 300
	r := podRig(t)
	r.putRandomPods(2, count)
	upstream := endpoint{podEndpoint(r).scope, r.startUpstreamCacher(), r}
	for _, q := range []struct {
		accept, query string
		events        int
	}{
		{runtime.ContentTypeProtobuf, "", 0}, {runtime.ContentTypeProtobuf, "resourceVersion=0", count},
		{runtime.ContentTypeProtobuf + asMetadataList, "", 0}, {runtime.ContentTypeJSON + asMetadataList, "", 0},
		{runtime.ContentTypeProtobuf + ";as=PartialObjectMetadata;g=meta.k8s.io;v=v1", "resourceVersion=0", count},
		{runtime.ContentTypeJSON + asTable, "includeObject=Object", 0}, {runtime.ContentTypeJSON + asTable, "includeObject=None", 0},
		{runtime.ContentTypeJSON + asTable + ";q=0.5," + runtime.ContentTypeJSON, "limit=2", 0},
		{runtime.ContentTypeJSON + asTable + "," + runtime.ContentTypeJSON + ";q=2", "limit=2", 0},
		{runtime.ContentTypeJSON + asTable + ",*/*", "limit=2", 0},
	} {
		got, want := podEndpoint(r).get(t.Context(), q.query, q.events, acceptHeader(q.accept)), upstream.get(t.Context(), q.query, q.events, acceptHeader(q.accept))
		if got.Code != 200 || !bytes.Equal(got.Body.Bytes(), want.Body.Bytes()) {
			t.Errorf("%+v: got status %d and %d bytes, want upstream's %d bytes", q, got.Code, got.Body.Len(), want.Body.Len())
		}
	}
}

func TestStoredPods_AreNotDecoded(t *testing.T) {
	r := podRig(t)
	r.putRunningPods(100)
	pods := podEndpoint(r)
	for _, accept := range []string{runtime.ContentTypeProtobuf, runtime.ContentTypeProtobuf + asMetadataList} {
		if w := pods.get(t.Context(), "labelSelector=!absent", 0, acceptHeader(accept)); w.Body.Len() < 10_000 {
			t.Fatalf("list as %s: got %q, want 100 pods", accept, w.Body)
		}
	}
	selector := fmt.Sprintf("spec.nodeName=%s,status.phase=Failed", testpods.NodeName(0))
	if err := pods.storage.GetList(t.Context(), root, podListOptions("", selector, 0), &core.PodList{}); err != nil {
		t.Fatal(err)
	}
	if n := r.codec.decodeCalls.Load(); n != 0 {
		t.Errorf("got %d decoded pods, want none", n)
	}
}

func TestStoredPods_RefusedByTheTransformer(t *testing.T) {
	r := podRig(t)
	r.config.Transformer = storagetesting.NewPrefixTransformer([]byte("k8s:enc:"), false)
	r.putRunningPods(1)
	if _, err := listForInformer(t.Context(), podSource(r.newResource())); err == nil {
		t.Error("got an unencrypted pod, want the transformer's error")
	}
}
