package nodeagent

import (
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

func TestObjects_TheClustersBundleConfirmsAllCopiesOfTheRootCA(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, content := &fake.Clientset{}, "old"
		client.AddReactor("get", "configmaps", func(a clienttesting.Action) (bool, runtime.Object, error) {
			return true, &v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: a.GetNamespace(), Name: a.(clienttesting.GetAction).GetName()}, Data: map[string]string{"ca.crt": content}}, nil
		})
		pollInterval := 15 * time.Second
		bundle := content
		cfg := Config{RootCA: func() string { return bundle }, RootCAPollInterval: func() time.Duration { return pollInterval }}
		cache := newObjects(client, cfg.isCurrentRootCA)
		refresh := func(name string, wantRequests int) {
			t.Helper()
			time.Sleep(refreshEvery)
			client.ClearActions()
			for _, namespace := range []string{"a", "b", "c"} {
				if got, err := cache.ConfigMap(t.Context(), namespace, name); err != nil || got.Data["ca.crt"] != content {
					t.Fatalf("got %v, %v; want the content %q", got, err, content)
				}
			}
			if got := len(client.Actions()); got != wantRequests {
				t.Errorf("got %d requests, want %d", got, wantRequests)
			}
		}
		refresh(rootCAConfigMap, 3)
		refresh(rootCAConfigMap, 0)
		bundle = "new"
		refresh(rootCAConfigMap, 3) // The controller has not updated the copies yet.
		content = "new"
		refresh(rootCAConfigMap, 3)
		cache.expire("c")
		refresh(rootCAConfigMap, 1)
		time.Sleep(rootCAMaxAge)
		refresh(rootCAConfigMap, 3)
		refresh("other", 3)
		refresh("other", 3)

		pollInterval = 5 * time.Hour // The cluster has grown.
		refresh(rootCAConfigMap, 0)
		cache.expire("c") // A new pod still gets the current content.
		refresh(rootCAConfigMap, 1)
		time.Sleep(rootCAMaxAge)
		refresh(rootCAConfigMap, 0)
		content, bundle = "newer", "newer"
		refresh(rootCAConfigMap, 3)
	})
}
