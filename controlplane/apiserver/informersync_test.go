package apiserver

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/informers"
)

type fixedSyncFactory struct {
	informers.SharedInformerFactory
	synced bool
}

func (f *fixedSyncFactory) WaitForCacheSync(<-chan struct{}) map[reflect.Type]bool {
	return map[reflect.Type]bool{reflect.TypeFor[int](): f.synced, reflect.TypeFor[string](): true}
}

func TestSyncCachingFactory_CachesOnlySuccessAfterTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner, started := &fixedSyncFactory{}, make(chan struct{})
		factory := &syncCachingFactory{SharedInformerFactory: inner, started: started}
		check := func(synced, want bool) {
			t.Helper()
			inner.synced = synced
			if got := factory.WaitForCacheSync(nil)[reflect.TypeFor[int]()]; got != want {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		check(true, true)
		check(false, false)
		close(started)
		check(false, false)
		check(true, true)
		check(false, true)
		time.Sleep(syncResultTTL)
		check(false, false)
	})
}
