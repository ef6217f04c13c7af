package leader

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/controlplane/warmcache"
	"github.com/tripod-cluster/tripod/scheduling"
)

func TestActivate_HeadStartOfAColdSchedulerGrowsWithThePods(t *testing.T) {
	const pods = 2000
	for _, c := range []struct {
		stale     string // The scheduler reads ReplicaSets, but no Secrets.
		age, want time.Duration
	}{
		{"replicasets", 0, cacheWait + pods*headStartPerPod + schedulerHeadStart},
		{"replicasets", time.Minute, cacheWait + schedulerHeadStart},
		{"secrets", 0, cacheWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			var objects []runtime.Object
			for i := range pods {
				name := fmt.Sprint(i)
				objects = append(objects, &v1.Pod{
					ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID(name)},
					Spec:       v1.PodSpec{NodeName: "node"},
				})
			}
			client, log := fake.NewSimpleClientset(objects...), slog.New(slog.DiscardHandler)
			newFactory := func() informers.SharedInformerFactory { return informers.NewSharedInformerFactory(client, 0) }
			caches, err := warmcache.Start(t.Context(), warmcache.Config{
				APIInformers: newFactory(), NewFactory: newFactory, ReadIndex: func(context.Context) error { return nil },
				LastWrite: func(r schema.GroupResource) (int64, error) {
					return map[string]int64{c.stale: 1 << 40}[r.Resource], nil
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			s := startStandby(t.Context(), caches, scheduling.Config{Client: client, Recorder: &record.FakeRecorder{}, Log: log})
			defer s.stop()
			time.Sleep(c.age)
			began := time.Now()
			err = s.activate(log)
			if got := time.Since(began); err != nil || got < c.want || got > c.want+10*time.Millisecond {
				t.Errorf("stale %s, standby for %v: got the error %v after %v, want none after %v", c.stale, c.age, err, got, c.want)
			}
		})
	}
}
