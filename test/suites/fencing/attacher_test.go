//go:build cluster

package fencing

import (
	"context"
	"testing"
	"time"

	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// watchObjects returns a task that calls handle for every change of an object, and for every object once a second.
func watchObjects[T runtime.Object](client cache.Getter, resource string, example T, handle func(context.Context, T)) func(context.Context) {
	return func(ctx context.Context) {
		_, informer := cache.NewInformerWithOptions(cache.InformerOptions{
			ListerWatcher: cache.NewListWatchFromClient(client, resource, metav1.NamespaceAll, fields.Everything()),
			ObjectType:    example,
			ResyncPeriod:  time.Second,
			Handler: cache.ResourceEventHandlerFuncs{
				AddFunc:    func(object any) { handle(ctx, object.(T)) },
				UpdateFunc: func(_, object any) { handle(ctx, object.(T)) },
			},
		})
		informer.RunWithContext(ctx)
	}
}

// startAttacher takes the place of CSI's external-attacher, using the peer on the given host. It confirms every attach
// and detach without telling the storage server, so a detach does not fence the old node.
func startAttacher(t *testing.T, via testbed.Host) (stop func()) {
	api := via.Client(t).StorageV1()
	return inBackground(t, watchObjects(api.RESTClient(), "volumeattachments", &storagev1.VolumeAttachment{},
		func(ctx context.Context, attachment *storagev1.VolumeAttachment) {
			attachment = attachment.DeepCopy()
			update := api.VolumeAttachments().Update
			switch {
			case attachment.DeletionTimestamp != nil:
				attachment.Finalizers = nil
			case len(attachment.Finalizers) == 0:
				attachment.Finalizers = []string{"shared.tripod.test/attacher"}
			case !attachment.Status.Attached:
				attachment.Status.Attached = true
				update = api.VolumeAttachments().UpdateStatus
			default:
				return
			}
			if _, err := update(ctx, attachment, metav1.UpdateOptions{}); err != nil && ctx.Err() == nil {
				t.Logf("the attacher will retry: %v", err)
			}
		}))
}
