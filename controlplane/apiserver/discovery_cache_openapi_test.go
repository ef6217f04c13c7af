package apiserver

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"k8s.io/apiserver/pkg/server/mux"
	"k8s.io/kube-openapi/pkg/handler"
	"k8s.io/kube-openapi/pkg/validation/spec"
)

func TestDiscoveryCache_OpenAPIV2MatchesUpstream(t *testing.T) {
	const protobuf = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"
	document := func(text string) *spec.Swagger {
		return &spec.Swagger{Swagger: "2.0", Paths: &spec.Paths{}, Info: &spec.Info{Title: strings.Repeat(text, 1000), Version: "1"}}
	}
	service, upstream := handler.NewOpenAPIService(document("")), mux.NewPathRecorderMux("upstream")
	service.RegisterOpenAPIVersionedService(openAPIV2Path, upstream)
	revalidated := false
	cache := withCachedDiscovery(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		upstream.ServeHTTP(w, r)
		response := w.(*httptest.ResponseRecorder)
		revalidated = response.Code == http.StatusNotModified
	}))
	fetch := func(h http.Handler, header http.Header) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, openAPIV2Path, nil)
		r.Header = header.Clone()
		h.ServeHTTP(w, r)
		return w
	}
	gzip := []string{"gzip"}
	for _, text := range []string{"first", "changed"} {
		if err := service.UpdateSpec(document(text)); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			header          http.Header
			wantRevalidated bool // the second time
		}{
			{header: http.Header{"Accept-Encoding": gzip}, wantRevalidated: true},
			{header: http.Header{"Accept-Encoding": gzip, "Accept": {protobuf}}, wantRevalidated: true},
			{header: http.Header{"Accept-Encoding": gzip, "If-None-Match": {"*"}}, wantRevalidated: true},
			{header: http.Header{"Accept-Encoding": gzip, "Accept": {"text/html"}}},
			{header: http.Header{"Accept-Encoding": gzip, "Range": {"bytes=5-9"}}},
			{header: http.Header{"Accept-Encoding": gzip, "If-Match": {`"other"`}}},
			{header: http.Header{}},
		} {
			for range 2 {
				got, want := fetch(cache, c.header), fetch(upstream, c.header)
				if got.Code != want.Code || !reflect.DeepEqual(got.Header(), want.Header()) || got.Body.String() != want.Body.String() {
					t.Errorf("%s, %v: got %d %v %.50q, want %d %v %.50q", text, c.header, got.Code, got.Header(), got.Body, want.Code, want.Header(), want.Body)
				}
			}
			if revalidated != c.wantRevalidated {
				t.Errorf("%s, %v: got status 304 from upstream = %t, want %t", text, c.header, revalidated, c.wantRevalidated)
			}
		}
	}
}
