package diskprovisioner

import (
	"errors"
	"testing"

	storagev1 "k8s.io/api/storage/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// The informers are never started, so the cache lacks the capacity that an earlier poll has published.
func TestWriteCapacities_ExactValueIsRetriedWhileTheCacheIsStale(t *testing.T) {
	cluster := runtimetest.New(t, newCSIStorageCapacity("local", "a", disks.Pool{Free: 10, Largest: 10}))
	storage := cluster.Informers.Storage().V1()
	capacities, err := runtime.NewIndex(storage.CSIStorageCapacities().Informer(), "node", func(*storagev1.CSIStorageCapacity) []string { return []string{"a"} })
	if err := errors.Join(err, storage.StorageClasses().Informer().GetStore().Add(storageClass("local", disks.DefaultPool))); err != nil {
		t.Fatal(err)
	}
	c := &controller{client: cluster, classes: storage.StorageClasses().Lister(), capacities: capacities}
	pools := []disks.Pool{{Name: disks.DefaultPool, Method: disks.Image, Free: 3, Largest: 3}}
	for _, exact := range []bool{false, true} {
		if err := c.writeCapacities(t.Context(), "a", pools, exact); (err != nil) != exact {
			t.Errorf("exact %t: got %v, want an error only for the exact value", exact, err)
		}
	}
}
