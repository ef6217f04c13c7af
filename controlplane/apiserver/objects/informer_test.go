package objects_test

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/client-go/tools/cache"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/apis/core"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

func podSource(pods *objects.Resource) *objects.InformerSource {
	return &objects.InformerSource{
		Resource: func() (*objects.Resource, error) { return pods, nil }, Version: corev1.SchemeGroupVersion, PodTable: &podtable.Table{},
	}
}

func listForInformer(ctx context.Context, s *objects.InformerSource) (runtime.Object, error) {
	return cache.ToListerWatcherWithContext(s.ListerWatcher()).ListWithContext(ctx, metav1.ListOptions{ResourceVersion: "0"})
}

func startPodInformer(ctx context.Context, pods *objects.Resource) cache.SharedIndexInformer {
	informer := podtable.Pods(cache.NewSharedIndexInformer(podSource(pods).ListerWatcher(), &podtable.Row{}, 0, cache.Indexers{}))
	go informer.RunWithContext(ctx)
	return informer
}

// restoreFrom replaces the rig's state with a snapshot of another rig, or of itself.
func (r *rig) restoreFrom(other *rig) {
	var b bytes.Buffer
	must(other.store.Snapshot().WriteTo(&b))
	if err := r.store.Restore(&b); err != nil {
		r.t.Fatal(err)
	}
}

func TestInformerSource_MatchesStorageAtLastWrite(t *testing.T) {
	r := podRig(t)
	r.putRandomPods(3, 200)
	pods := r.newResource()
	cached := startPodInformer(t.Context(), pods).GetStore()
	compare := func(step string) {
		t.Helper()
		r.applyRaftRequest(putToOtherResource)
		target := must(pods.LastWrite())
		poll.UntilNoError(t, 50*time.Second, step, func() error { // shorter than the interval of bookmarks
			if got, _ := strconv.ParseInt(cached.LastStoreSyncResourceVersion(), 10, 64); got < target {
				return fmt.Errorf("got revision %d, want %d", got, target)
			}
			return nil
		})
		got := map[string][]byte{}
		for _, o := range cached.List() {
			got[o.(*corev1.Pod).Name] = must(o.(*corev1.Pod).Marshal())
		}
		var list core.PodList
		if err := r.config.Storage.GetList(t.Context(), root, podListOptions("", "", 0), &list); err != nil || len(got) != len(list.Items) {
			t.Fatalf("%s: got %d pods, want %d: %v", step, len(got), len(list.Items), err)
		}
		for i := range list.Items {
			want := must(legacyscheme.Scheme.ConvertToVersion(&list.Items[i], corev1.SchemeGroupVersion)).(*corev1.Pod)
			if want.ManagedFields = nil; !bytes.Equal(got[want.Name], must(want.Marshal())) {
				t.Fatalf("%s: got %q, want %v", step, got[want.Name], want)
			}
		}
	}
	compare("the first list")
	r.putRandomPods(4, 220)
	r.putPod("here", "a", "1", nil)
	compare("updates")
	r.remove("here/a")
	compare("a deletion")
	r.compact(r.store.Revision())
	r.restoreFrom(r)
	compare("a restore that the watch survives")
	leader := podRig(t)
	leader.restoreFrom(r)
	leader.putRandomPods(5, 10)
	leader.compact(leader.store.Revision())
	r.restoreFrom(leader)
	compare("a restore that needs a new list")
}

func TestInformerSource_SendsBookmarks(t *testing.T) {
	r := podRig(t)
	synctest.Test(t, func(t *testing.T) {
		r.t = t
		source := cache.ToListerWatcherWithContext(podSource(r.newResource()).ListerWatcher())
		w := must(source.WatchWithContext(t.Context(), metav1.ListOptions{ResourceVersion: "1", AllowWatchBookmarks: true}))
		want := fmt.Sprint(r.applyRaftRequest(putToOtherResource))
		e := <-w.ResultChan()
		if pod, ok := e.Object.(*podtable.Row); !ok || pod.ResourceVersion != want {
			t.Errorf("got %#v, want a row with resource version %s", e.Object, want)
		}
	})
}

func TestInformerSource_RowsOutliveTheStoredPods(t *testing.T) {
	for _, encryptionPrefix := range []string{"", "k8s:enc:"} {
		r := podRig(t)
		r.config.Transformer = storagetesting.NewPrefixTransformer([]byte(encryptionPrefix), false)
		want := map[string][]byte{}
		for pod := range testpods.Pods(10, 2) {
			legacyscheme.Scheme.Default(pod)
			rev := r.putRawValue(pod.Namespace+"/"+pod.Name, append([]byte(encryptionPrefix), testpods.Encode(pod)...))
			pod.ResourceVersion, pod.ManagedFields = fmt.Sprint(rev), nil
			want[pod.Namespace+"/"+pod.Name] = must(pod.Marshal())
		}
		rows := must(meta.ExtractList(must(listForInformer(t.Context(), podSource(r.newResource())))))
		if decoded := r.codec.decodeCalls.Load(); len(rows) != len(want) || encryptionPrefix == "" && decoded > 0 {
			t.Fatalf("got %d rows and %d decoded pods, want %d rows, and no decoding without encryption", len(rows), decoded, len(want))
		}
		for name := range want {
			r.remove(name)
		}
		r.compact(r.store.Revision())
		r.restoreFrom(r)
		r.codec.failDecode.Store(true)
		for _, item := range rows {
			if row := item.(*podtable.Row); !bytes.Equal(must(row.Pod().Marshal()), want[row.String()]) {
				t.Fatalf("prefix %q: got %v, want the pod that was stored", encryptionPrefix, row.Pod())
			}
		}
	}
}

func TestInformerSource_UsesDecodePodWithoutATable(t *testing.T) {
	r := podRig(t)
	rev := r.putPod("here", "a", "1", nil)
	source := podSource(r.newResource())
	source.PodTable, source.DecodePod = nil, func(raw []byte, resourceVersion string) (*corev1.Pod, error) {
		pod := &corev1.Pod{}
		err := pod.Unmarshal(raw)
		pod.ResourceVersion = resourceVersion
		return pod, err
	}
	got := must(meta.ExtractList(must(listForInformer(t.Context(), source))))
	if pod := got[0].(*corev1.Pod); pod.Name != "a" || pod.ResourceVersion != fmt.Sprint(rev) {
		t.Errorf("got %v, want the pod a at revision %d", pod, rev)
	}
}
