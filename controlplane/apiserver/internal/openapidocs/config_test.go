package openapidocs

import (
	"bytes"
	"net/http"
	"runtime"
	"testing"
	"weak"

	"github.com/emicklei/go-restful/v3"
	"k8s.io/apiserver/pkg/endpoints/openapi"
	"k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/server/mux"
	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/validation/spec"
)

func TestSetOperationNamer_SameDocumentsAndFreesDefinitions(t *testing.T) {
	service := new(restful.WebService).Path("/apis/apps/v1").Produces(jsonType)
	service.Route(service.GET("/widgets").To(func(*restful.Request, *restful.Response) {}).Operation("listWidget").Returns(http.StatusOK, "OK", ""))
	build := func(setNamer bool) (documents []byte, kept int) {
		var markers []weak.Pointer[spec.Schema]
		definitions := func(common.ReferenceCallback) map[string]common.OpenAPIDefinition {
			unused := common.OpenAPIDefinition{}
			unused.Schema.Not = &spec.Schema{}
			markers = append(markers, weak.Make(unused.Schema.Not))
			return map[string]common.OpenAPIDefinition{"unused": unused}
		}
		namer := &openapi.DefinitionNamer{}
		v2, v3 := server.DefaultOpenAPIConfig(definitions, namer), server.DefaultOpenAPIV3Config(definitions, namer)
		if setNamer {
			SetOperationNamer(v2, v3)
		}
		paths := mux.NewPathRecorderMux("test")
		must(t, Install(paths, []*restful.WebService{service}, v2, v3))
		documents = append(get(paths, v2Path, nil).Body.Bytes(), get(paths, v3Path+service.RootPath(), nil).Body.Bytes()...)
		v3.Definitions = nil
		runtime.GC()
		for _, marker := range markers {
			if marker.Value() != nil {
				kept++
			}
		}
		runtime.KeepAlive(v2)
		runtime.KeepAlive(v3)
		return documents, kept
	}
	want, keptByUpstream := build(false)
	got, kept := build(true)
	if !bytes.Equal(got, want) || bytes.Count(got, []byte("listAppsV1Widget")) != 2 {
		t.Errorf("got %s, want %s with the operation in both documents", got, want)
	}
	if kept != 0 {
		t.Errorf("got %d sets of definitions in memory, want none; upstream keeps %d", kept, keptByUpstream)
	}
	if keptByUpstream == 0 {
		t.Error("upstream no longer keeps the definitions, so remove SetOperationNamer")
	}
}
