package openapidocs

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/emicklei/go-restful/v3"
	"k8s.io/apiserver/pkg/server/mux"
	"k8s.io/apiserver/pkg/server/routes"
	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/handler3"
	"k8s.io/kube-openapi/pkg/validation/spec"
)

type fixture struct {
	ours, upstream *mux.PathRecorderMux
	v2Builds       int // of ours
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{ours: mux.NewPathRecorderMux("ours"), upstream: mux.NewPathRecorderMux("upstream")}
	container := restful.NewContainer()
	for _, root := range []string{"/api/v1", "/apis/apps", "/apis/apps/v1"} {
		s := new(restful.WebService).Path(root).Produces(jsonType)
		s.Route(s.GET("/widgets").To(func(*restful.Request, *restful.Response) {}).Operation(root).
			Doc(strings.Repeat("This text needs several reads. ", 3000)).Returns(http.StatusOK, "OK", ""))
		container.Add(s)
	}
	info := &spec.Info{InfoProps: spec.InfoProps{Title: "test", Version: "1"}}
	v2 := &common.Config{Info: info, GetDefinitions: func(common.ReferenceCallback) map[string]common.OpenAPIDefinition {
		f.v2Builds++
		return nil
	}}
	v3 := &common.OpenAPIV3Config{Info: info, Definitions: map[string]common.OpenAPIDefinition{}}
	routes.OpenAPI{Config: v2}.InstallV2(container, f.upstream)
	routes.OpenAPI{V3Config: v3}.InstallV3(container, f.upstream)
	f.v2Builds = 0
	if err := Install(f.ours, container.RegisteredWebServices(), v2, v3); err != nil {
		t.Fatal(err)
	}
	return f
}

func get(h http.Handler, url string, header http.Header) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, url, nil)
	r.Header = header
	h.ServeHTTP(w, r)
	return w
}

func TestV3_AnswersLikeUpstream(t *testing.T) {
	f := newFixture(t)
	var indexes [2]handler3.OpenAPIV3Discovery
	for i, h := range []http.Handler{f.ours, f.upstream} {
		if err := json.Unmarshal(get(h, v3Path, nil).Body.Bytes(), &indexes[i]); err != nil {
			t.Fatal(err)
		}
	}
	if len(indexes[0].Paths) != 3 || !reflect.DeepEqual(indexes[0], indexes[1]) {
		t.Fatalf("got the index %v, want %v", indexes[0], indexes[1])
	}
	for _, entry := range indexes[0].Paths {
		path, hash, _ := strings.Cut(entry.ServerRelativeURL, "?hash=")
		for _, url := range []string{path, entry.ServerRelativeURL, path + "?hash=old"} {
			for _, header := range []http.Header{
				nil, {"Accept": {"*/*"}}, {"Accept": {"text/html"}}, {"Accept": {protobufType}}, {"Accept": {legacyProtobufType}},
				{"Accept": {jsonType + ";q=0.5, " + protobufType}}, {"If-None-Match": {`"` + hash + `"`}}, {"Range": {"bytes=40000-"}},
			} {
				got, want := get(f.ours, url, header), get(f.upstream, url, header)
				names := []string{"Location", "Vary", "Cache-Control"}
				if want.Code != http.StatusMovedPermanently {
					names = append(names, "Content-Type", "Content-Length", "Etag")
					if !bytes.Equal(got.Body.Bytes(), want.Body.Bytes()) {
						t.Errorf("%s %v: got the body %.80q, want %.80q", url, header, got.Body, want.Body)
					}
				}
				if got.Code != want.Code {
					t.Errorf("%s %v: got status %d, want %d", url, header, got.Code, want.Code)
				}
				for _, name := range names {
					if got, want := got.Header().Get(name), want.Header().Get(name); got != want {
						t.Errorf("%s %v: got %s %q, want %q", url, header, name, got, want)
					}
				}
			}
		}
	}
}

func TestV3_SendsGzipOnlyForWholeDocuments(t *testing.T) {
	f := newFixture(t)
	const url = v3Path + "/apis/apps/v1"
	etag := get(f.upstream, url, nil).Header().Get("Etag")
	for _, c := range []struct {
		header   http.Header
		wantGzip bool
	}{
		{header: http.Header{"Accept-Encoding": {"gzip"}}, wantGzip: true},
		{header: http.Header{"Accept-Encoding": {"br, gzip"}, "Accept": {protobufType}}, wantGzip: true},
		{header: http.Header{"Accept-Encoding": {"gzip;q=0"}}},
		{header: http.Header{"Accept-Encoding": {"identity"}}},
		{header: http.Header{"Accept-Encoding": {"gzip"}, "Range": {"bytes=40000-"}, "If-Range": {etag}}},
		{header: http.Header{"Accept-Encoding": {"gzip"}, "If-None-Match": {etag}}},
	} {
		runtime.GC() // This frees the uncompressed content.
		got, want := get(f.ours, url, c.header), get(f.upstream, url, c.header)
		body := got.Body.Bytes()
		if isGzip := got.Header().Get("Content-Encoding") == "gzip"; isGzip != c.wantGzip {
			t.Fatalf("%v: got gzip = %t, want %t", c.header, isGzip, c.wantGzip)
		}
		if c.wantGzip {
			stream, err := gzip.NewReader(got.Body)
			if err != nil {
				t.Fatal(err)
			}
			if body, err = io.ReadAll(stream); err != nil {
				t.Fatal(err)
			}
		}
		if got.Code != want.Code || !bytes.Equal(body, want.Body.Bytes()) {
			t.Errorf("%v: got status %d with %d bytes, want %d with %d", c.header, got.Code, len(body), want.Code, want.Body.Len())
		}
		if vary := got.Header().Values("Vary"); got.Header().Get("Etag") != etag || !slices.Equal(vary, []string{"Accept", "Accept-Encoding"}) {
			t.Errorf("%v: got the header %v, want upstream's ETag, and Vary with Accept and Accept-Encoding", c.header, got.Header())
		}
	}
}

func TestV3_SeveralRangesGetTheWholeDocument(t *testing.T) {
	f := newFixture(t)
	got, want := get(f.ours, v3Path+"/api/v1", http.Header{"Range": {"bytes=9-9,8-8"}}), get(f.upstream, v3Path+"/api/v1", nil)
	if got.Code != http.StatusOK || got.Body.String() != want.Body.String() {
		t.Errorf("got status %d with %d bytes, want 200 with %d", got.Code, got.Body.Len(), want.Body.Len())
	}
}

func TestV2_IsBuiltOnceOnFirstUse(t *testing.T) {
	f := newFixture(t)
	if f.v2Builds != 0 {
		t.Errorf("got %d builds before a request, want 0", f.v2Builds)
	}
	got, want := get(f.ours, v2Path, nil), get(f.upstream, v2Path, nil)
	if got.Body.String() != want.Body.String() {
		t.Errorf("got the body %.80q, want %.80q", got.Body, want.Body)
	}
	got = get(f.ours, v2Path, http.Header{"If-None-Match": {want.Header().Get("Etag")}})
	if got.Code != http.StatusNotModified || f.v2Builds != 1 {
		t.Errorf("got status %d after %d builds, want 304 after 1", got.Code, f.v2Builds)
	}
}
