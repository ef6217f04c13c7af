package objects_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/streaming"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/client-go/kubernetes/scheme"
	restwatch "k8s.io/client-go/rest/watch"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
)

// pipedResponse blocks each write until the client has read it.
type pipedResponse struct {
	*httptest.ResponseRecorder
	pipe io.Writer
}

func (p pipedResponse) Write(b []byte) (int, error) { return p.pipe.Write(b) }

// handOffWatch acts as upstream's handler for a watch without a backlog, which times out after 100 s.
func handOffWatch(t *testing.T, pods *objects.Resource, from int64) *objects.WatchHandoff {
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
	defer cancel()
	req, handoff := objects.WithWatchHandoff(httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil), &request.RequestInfo{APIVersion: "v1"})
	options := podListOptions("", "", from)
	options.Predicate.AllowWatchBookmarks = true
	marker := <-startWatch(req.Context(), t, pods, root, options).ResultChan()
	if handoff.Ready() {
		t.Fatal("got a handoff before the handler had written all events")
	}
	if err := marker.Object.(runtime.CacheableObject).CacheEncode("", nil, nil); err != nil || !handoff.Ready() {
		t.Fatalf("got %v and no handoff, want a handoff", err)
	}
	return handoff
}

// resumeWatch returns the rest of the response as client-go decodes it.
func resumeWatch(t *testing.T, handoff *objects.WatchHandoff, mediaType string) watch.Interface {
	body, pipe := io.Pipe()
	response := pipedResponse{httptest.NewRecorder(), pipe}
	response.Header().Set("Content-Type", mediaType)
	ended, _ := handoff.Resume(t.Context(), response)
	go func() {
		<-ended
		pipe.Close()
	}()
	objectDecoder, eventDecoder, framer, err := runtime.NewClientNegotiator(scheme.Codecs.WithoutConversion(), corev1.SchemeGroupVersion).StreamDecoder(mediaType, nil)
	if err != nil {
		t.Fatal(err)
	}
	w := watch.NewStreamWatcher(restwatch.NewDecoder(streaming.NewDecoder(framer.NewFrameReader(body), eventDecoder), objectDecoder), nil)
	t.Cleanup(w.Stop)
	return w
}

func TestWatchHandoff_ContinuesUntilTheWatchEnds(t *testing.T) {
	for _, mediaType := range []string{runtime.ContentTypeJSON, runtime.ContentTypeProtobuf} {
		for _, cause := range []string{"timeout", "partition", "no leader", "new definition", "stalled client"} {
			t.Run(mediaType+" "+cause, func(t *testing.T) {
				r := podRig(t)
				synctest.Test(t, func(t *testing.T) {
					watchable, partition := context.WithCancel(t.Context())
					defer partition()
					led, loseLeader := context.WithCancel(t.Context())
					defer loseLeader()
					r.t, r.config.Watchable, r.config.Led = t, func() context.Context { return watchable }, func() context.Context { return led }
					r.config.Defined, r.config.StopsOnRedefinition = func() int64 { return 1 }, true
					pods := r.newResource()
					handoff := handOffWatch(t, pods, r.putPod("here", "before", "", nil))
					r.putPod("here", "between", "", nil)
					w := resumeWatch(t, handoff, mediaType)
					r.remove("here/before")
					expectWatchEvents(t, w, "ADDED between 3", "DELETED before 4")
					time.Sleep(time.Second)
					switch cause {
					case "timeout":
						expectWatchEvents(t, w, "BOOKMARK  4", "BOOKMARK  4")
					case "partition":
						partition()
					case "no leader":
						loseLeader()
					case "new definition":
						pods.Stop()
						expectWatchEvents(t, w, "ERROR 410")
					case "stalled client":
						for i := range 30 {
							r.putPod("here", fmt.Sprint(i), "", nil)
							time.Sleep(time.Second)
						}
						expectWatchEvents(t, w, "ADDED 0 5", "ADDED 1 6") // One was read, and one was being written.
					}
					expectWatchEvents(t, w, watchEndedMarker)
				})
			})
		}
	}
}
