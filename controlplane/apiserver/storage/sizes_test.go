package storage_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/watch"
	kstorage "k8s.io/apiserver/pkg/storage"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestmemory"
)

func TestWatch_EndsIfItsBuffersExceedTheBudget(t *testing.T) {
	r := newRig(t)
	first := create(t, r, "first")
	for i := range 10 {
		create(t, r, fmt.Sprint(i, strings.Repeat("x", 1000)))
	}
	for name, version := range map[string]string{"initial state": "", "changes": first.ResourceVersion} {
		t.Run(name, func(t *testing.T) {
			budget := requestmemory.NewBudget(30_000) // It has room for one watch of a user.
			for _, want := range []watch.EventType{watch.Added, watch.Error} {
				ctx, release := requestmemory.WithWatchBuffers(t.Context(), budget)
				defer release()
				w, err := r.storage.Watch(ctx, "/pods/", kstorage.ListOptions{ResourceVersion: version, Recursive: true, Predicate: kstorage.Everything})
				if err != nil {
					t.Fatal(err)
				}
				defer w.Stop()
				select {
				case event := <-w.ResultChan():
					if event.Type != want || want == watch.Error && !strings.Contains(fmt.Sprint(event.Object), "open fewer") {
						t.Fatalf("got the event %s with %.300s, want %s", event.Type, fmt.Sprint(event.Object), want)
					}
				case <-time.After(time.Minute):
					t.Fatalf("got no event, want %s", want)
				}
			}
		})
	}
}
