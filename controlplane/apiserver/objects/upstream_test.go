package objects_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strings"
	"testing"

	apiextensions "k8s.io/apiextensions-apiserver/pkg/apiserver"
	"k8s.io/apimachinery/pkg/api/apitesting/roundtrip"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/runtime/serializer/cbor"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/endpoints/handlers"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/rest"
	kstorage "k8s.io/apiserver/pkg/storage"
	aggregator "k8s.io/kube-aggregator/pkg/apiserver/scheme"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/apis/core"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/splice"
)

// registry is the minimal REST storage that upstream's list and watch handler needs.
type registry struct {
	rest.TableConvertor
	storage        kstorage.Interface
	rig            *rig
	maxWatchEvents int // number of events after which a watch ends
}

func (r registry) NewList() runtime.Object { return r.rig.newList() }

func (r registry) options(o *internalversion.ListOptions) kstorage.ListOptions {
	p := kstorage.SelectionPredicate{Label: labels.Everything(), Field: fields.Everything(), GetAttrs: r.rig.config.Attrs, Limit: o.Limit, Continue: o.Continue, AllowWatchBookmarks: o.AllowWatchBookmarks}
	if o.LabelSelector != nil {
		p.Label = o.LabelSelector
	}
	return kstorage.ListOptions{Recursive: true, Predicate: p, ResourceVersion: o.ResourceVersion, ResourceVersionMatch: o.ResourceVersionMatch, SendInitialEvents: o.SendInitialEvents}
}

func (r registry) List(ctx context.Context, o *internalversion.ListOptions) (runtime.Object, error) {
	list := r.NewList()
	return list, r.storage.GetList(ctx, root, r.options(o), list)
}

func (r registry) Watch(ctx context.Context, o *internalversion.ListOptions) (watch.Interface, error) {
	w, err := r.storage.Watch(ctx, root, r.options(o))
	if err != nil {
		return nil, err
	}
	defer w.Stop()
	some := make(chan watch.Event, r.maxWatchEvents)
	for range r.maxWatchEvents {
		some <- <-w.ResultChan()
	}
	close(some)
	return watch.NewProxyWatcher(some), nil
}

// endpoint serves one kind through upstream's handler.
type endpoint struct {
	scope   *handlers.RequestScope
	storage kstorage.Interface
	rig     *rig
}

func newCodecFactory(scheme *runtime.Scheme) serializer.CodecFactory {
	return serializer.NewCodecFactory(scheme, serializer.WithSerializer(cbor.NewSerializerInfo), serializer.WithStreamingCollectionEncodingToJSON(), serializer.WithStreamingCollectionEncodingToProtobuf())
}

func newRequestScope(scheme *runtime.Scheme, codecs serializer.CodecFactory, kind schema.GroupVersionKind) *handlers.RequestScope {
	resource := kind.GroupVersion().WithResource("things")
	return &handlers.RequestScope{
		Namer: handlers.ContextBasedNaming{Namer: meta.NewAccessor(), ClusterScoped: true}, Serializer: codecs, ParameterCodec: runtime.NewParameterCodec(scheme),
		Convertor: scheme, Typer: scheme, TableConvertor: rest.NewDefaultTableConvertor(resource.GroupResource()), Resource: resource, Kind: kind, MetaGroupVersion: metav1.SchemeGroupVersion,
	}
}

// get returns the response to a list, or to a watch of the given number of events if that is not 0.
func (f endpoint) get(ctx context.Context, query string, events int, header http.Header) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	f.serve(ctx, w, query, events, header)
	return w
}

func (f endpoint) serve(ctx context.Context, w http.ResponseWriter, query string, events int, header http.Header) {
	info := &request.RequestInfo{IsResourceRequest: true, Verb: "list", APIGroup: f.scope.Kind.Group, APIVersion: f.scope.Kind.Version, Resource: "things"}
	if events > 0 {
		info.Verb, query = "watch", "watch=true&timeoutSeconds=60&"+query
	}
	r := httptest.NewRequestWithContext(request.WithRequestInfo(ctx, info), http.MethodGet, "/things?"+query, nil)
	r.Header = header
	both := registry{f.scope.TableConvertor, f.storage, f.rig, events}
	splice.Middleware(handlers.ListResource(both, both, f.scope, false, 0)).ServeHTTP(w, r)
}

func acceptHeader(mediaType string) http.Header { return http.Header{"Accept": {mediaType}} }

// forEachBuiltInKind calls f for every version of every stored kind that has a list type.
func forEachBuiltInKind(f func(scheme *runtime.Scheme, codecs serializer.CodecFactory, kind schema.GroupVersionKind)) {
	for _, scheme := range []*runtime.Scheme{legacyscheme.Scheme, apiextensions.Scheme, aggregator.Scheme} {
		codecs := newCodecFactory(scheme)
		for kind, goType := range scheme.AllKnownTypes() {
			list := kind.GroupVersion().WithKind(kind.Kind + "List")
			_, hasMeta := reflect.New(goType).Interface().(metav1.Object)
			if hasMeta && kind.Version != runtime.APIVersionInternal && scheme.Recognizes(list) && scheme.Recognizes(list.GroupKind().WithVersion(runtime.APIVersionInternal)) {
				f(scheme, codecs, kind)
			}
		}
	}
}

// For every API kind, with all fields set, lists and watches return the same bytes as upstream's watch cache and
// encoders, both uncached and cached.
func TestResponses_MatchUpstreamForAllKinds(t *testing.T) {
	kinds := 0
	forEachBuiltInKind(func(scheme *runtime.Scheme, codecs serializer.CodecFactory, kind schema.GroupVersionKind) {
		kinds++
		t.Run(kind.String(), func(t *testing.T) {
			r := newRig(t, scheme, codecs, kind)
			write := func(name, label string, defaulted bool) int64 {
				o := must(roundtrip.CompatibilityTestObject(scheme, kind, nil))
				m := o.(metav1.Object)
				m.SetNamespace("here")
				m.SetName(name)
				m.SetResourceVersion("")
				m.SetLabels(map[string]string{"kind": label, "text": `<"items":[]>`})
				value := must(runtime.Encode(r.codec, o))
				if defaulted {
					value = must(runtime.Encode(r.codec, must(runtime.Decode(r.codec.Codec, value))))
				}
				return r.putRawValue("here/"+name, value)
			}
			scope := newRequestScope(scheme, codecs, kind)
			write("a", "odd", true)
			ours, upstream := endpoint{scope, r.newResource(), r}, endpoint{scope, r.startUpstreamCacher(), r}
			waitForUpstream := r.upstreamBarrier(upstream.storage)
			first := write("b", "even", false) // without defaults, as an older release would have stored it
			write("c", "odd", true)
			write("d", "even", true)
			write("c", "even", true)
			r.remove("here/d")
			waitForUpstream()
			var page struct{ Metadata metav1.ListMeta }
			if err := json.Unmarshal(upstream.get(t.Context(), "limit=1", 0, nil).Body.Bytes(), &page); err != nil || page.Metadata.Continue == "" {
				t.Fatalf("the first page has no continuation: %v", err)
			}
			const initial = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
			for _, q := range []struct {
				query  string
				events int
			}{
				{"", 0}, {"limit=2", 0}, {"limit=1&continue=" + url.QueryEscape(page.Metadata.Continue), 0}, {"resourceVersion=0&limit=1", 0},
				{"labelSelector=kind%3Deven&limit=1", 0}, {"labelSelector=kind%3Dnone", 0}, {"pretty=true", 0},
				{"includeObject=Object", 0}, {"includeObject=None", 0},
				{fmt.Sprintf("resourceVersion=%d&resourceVersionMatch=Exact", first+2), 0},
				{initial, 4}, {initial + "&labelSelector=kind%3Deven", 3},
				{fmt.Sprintf("resourceVersion=%d", first), 4}, {fmt.Sprintf("resourceVersion=%d&labelSelector=kind%%3Dodd", first), 2},
			} {
				partial := ";as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
				if q.events > 0 {
					partial = strings.Replace(partial, "List", "", 1)
				}
				for _, mediaType := range []string{
					runtime.ContentTypeProtobuf, runtime.ContentTypeJSON, runtime.ContentTypeCBOR, "*/*",
					runtime.ContentTypeProtobuf + partial, runtime.ContentTypeJSON + ";as=Table;g=meta.k8s.io;v=v1",
				} {
					want := upstream.get(t.Context(), q.query, q.events, acceptHeader(mediaType))
					if want.Code != http.StatusOK {
						t.Fatalf("?%s as %s: upstream says %d: %s", q.query, mediaType, want.Code, want.Body)
					}
					for range 2 {
						got := ours.get(t.Context(), q.query, q.events, acceptHeader(mediaType))
						if got.Code != want.Code || !reflect.DeepEqual(got.Header(), want.Header()) || !bytes.Equal(got.Body.Bytes(), want.Body.Bytes()) {
							t.Fatalf("?%s as %s:\n got %d %v %.400q\nwant %d %v %.400q", q.query, mediaType, got.Code, got.Header(), got.Body, want.Code, want.Header(), want.Body)
						}
					}
				}
			}
		})
	})
	if kinds < 100 {
		t.Errorf("only %d kinds were compared", kinds)
	}
}

// The list sizes cross the thresholds at which length prefixes grow, and at which a list is chunked and compressed.
func TestLongLists_MatchUpstream(t *testing.T) {
	r := podRig(t)
	scope := newRequestScope(legacyscheme.Scheme, newCodecFactory(legacyscheme.Scheme), schema.GroupVersionKind{Version: "v1", Kind: "Pod"})
	for i := range 300 {
		r.putPod("here", fmt.Sprint(i), "node", map[string]string{"fill": strings.Repeat("x", 10*i)})
	}
	ours, upstream := endpoint{scope, r.newResource(), r}, endpoint{scope, r.startUpstreamCacher(), r}
	for _, limit := range []int{1, 23, 24, 100, 200, 255, 256, 300} {
		for _, mediaType := range []string{runtime.ContentTypeProtobuf, runtime.ContentTypeJSON, runtime.ContentTypeCBOR} {
			read := func(f endpoint) (http.Header, []byte) {
				w := f.get(t.Context(), fmt.Sprint("limit=", limit), 0, http.Header{"Accept": {mediaType}, "Accept-Encoding": {"gzip"}})
				if w.Header().Get("Content-Encoding") == "gzip" {
					return w.Header(), must(io.ReadAll(must(gzip.NewReader(w.Body))))
				}
				return w.Header(), w.Body.Bytes()
			}
			gotHeader, got := read(ours)
			wantHeader, want := read(upstream)
			if !reflect.DeepEqual(gotHeader, wantHeader) || !bytes.Equal(got, want) || limit == 300 && gotHeader.Get("Content-Encoding") != "gzip" {
				t.Errorf("%d pods as %s: %d bytes with %v, want %d with %v", limit, mediaType, len(got), gotHeader, len(want), wantHeader)
			}
		}
	}
}

// Pods are created, deleted, relabelled and moved at random. Watches and list pages must match upstream's.
func TestSelectors_MatchUpstream(t *testing.T) {
	for seed := range uint64(5) {
		r, rng := podRig(t), rand.New(rand.NewPCG(seed, 0))
		ours, upstream := r.newResource(), r.startUpstreamCacher()
		waitForUpstream := r.upstreamBarrier(upstream)
		type view struct{ key, label, field string }
		views := []view{
			{root, "", ""}, {root + "/n0", "", ""}, {root, "app=0", ""}, {root, "app,app notin (1)", "metadata.name!=p1"},
			{root, "", "spec.nodeName=1"}, {root + "/n1", "app!=1", "spec.nodeName=2"}, {root, "", "spec.nodeName="}, {root, "", "spec.nodeName!="},
		}
		began := r.store.Revision()
		var live []watch.Interface
		for _, v := range views {
			live = append(live, startWatch(t.Context(), t, ours, v.key, podListOptions(v.label, v.field, began)))
		}
		for range 60 {
			namespace, name := fmt.Sprint("n", rng.IntN(2)), fmt.Sprint("p", rng.IntN(6))
			if rng.IntN(4) == 0 {
				r.remove(namespace + "/" + name)
			} else {
				r.putPod(namespace, name, strings.TrimPrefix(fmt.Sprint(rng.IntN(3)), "0"), map[string]string{"app": fmt.Sprint(rng.IntN(3))})
			}
			waitForUpstream()
		}
		// Each view matches one of these pods, which marks the end of its watches.
		r.putPod("n0", "last", "", map[string]string{"app": "0"})
		r.putPod("n1", "last", "1", nil)
		r.putPod("n1", "last", "2", nil)
		waitForUpstream()
		for i, v := range views {
			o := podListOptions(v.label, v.field, 0)
			for o.Predicate.Limit = 2; ; {
				var got, want core.PodList
				if err := ours.GetList(t.Context(), v.key, o, &got); err != nil {
					t.Fatal(err)
				}
				if err := upstream.GetList(t.Context(), v.key, o, &want); err != nil {
					t.Fatal(err)
				}
				// With an index, the last page is detected earlier, so the list metadata may differ.
				if !reflect.DeepEqual(got.Items, want.Items) || !strings.Contains(v.field, "nodeName=") && !reflect.DeepEqual(got.ListMeta, want.ListMeta) {
					t.Fatalf("seed %d, %v: a page is %v, want %v", seed, v, got, want)
				}
				if o.Predicate.Continue = want.Continue; want.Continue == "" {
					break
				}
			}
			o = podListOptions(v.label, v.field, began)
			late, reference := startWatch(t.Context(), t, ours, v.key, o), startWatch(t.Context(), t, upstream, v.key, o)
			for want := ""; !strings.Contains(want, "last"); {
				want = must(next(reference))
				expectWatchEvents(t, live[i], want)
				expectWatchEvents(t, late, want)
			}
		}
	}
}

// disconnectedWriter is the ResponseWriter of a client that has disconnected.
type disconnectedWriter struct{ *httptest.ResponseRecorder }

func (disconnectedWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// A disconnect must not cause a panic, which the audit log and the metrics would report.
func TestList_ClientDisconnectDoesNotPanic(t *testing.T) {
	r := podRig(t)
	r.putPod("here", "a", "", nil)
	f := podEndpoint(r)
	defer func() {
		if p := recover(); p != nil {
			t.Error(p)
		}
	}()
	for _, mediaType := range []string{runtime.ContentTypeProtobuf, runtime.ContentTypeJSON, runtime.ContentTypeCBOR} {
		f.serve(t.Context(), disconnectedWriter{httptest.NewRecorder()}, "", 0, acceptHeader(mediaType))
	}
}
