package controllers

import (
	"maps"
	"slices"
	"testing"

	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestStartRank_NamesControllers(t *testing.T) {
	if err := CheckNames(slices.Collect(maps.Keys(startRank))); err != nil {
		t.Error(err)
	}
}

func TestIndexPods_ControllersAddNoOtherIndex(t *testing.T) {
	cluster, config := runtimetest.New(t), &Config{}
	pods := cluster.Informers.Core().V1().Pods().Informer()
	if err := IndexPods(pods); err != nil {
		t.Fatal(err)
	}
	indexes := func(i cache.Indexer) []string { return slices.Sorted(maps.Keys(i.GetIndexers())) }
	want := indexes(pods.GetIndexer())
	queue := workqueue.NewTypedDelayingQueue[string]()
	defer queue.ShutDown()
	for _, r := range registrations {
		if r.needs != nil && !r.needs(config) {
			continue
		}
		if _, err := r.build(cluster.Deps(), queue, config); err != nil {
			t.Fatalf("%s: %v", r.name, err)
		}
		if got := indexes(pods.GetIndexer()); !slices.Equal(got, want) {
			t.Fatalf("after %s: got the indexes %v, want %v", r.name, got, want)
		}
	}
}
