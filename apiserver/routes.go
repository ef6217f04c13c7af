package apiserver

import (
	"net/http"
	"strings"
	"sync"

	"github.com/emicklei/go-restful/v3"
	"k8s.io/apiserver/pkg/endpoints/request"
)

// mostRoutes bounds what routes remembers: clients choose the media types.
const mostRoutes = 4096

// routes remembers what upstream's router said. That compares each request with every route of its group, some 300 for
// pods and ConfigMaps, and gives the same answer whatever the namespace and the name are.
type routes struct {
	restful.CurlyRouter
	mu    sync.RWMutex
	known map[routeKey]chosen
}

type routeKey struct {
	method, contentType, accept           string
	group, version, resource, subresource string
	namespaced, named, bodiless           bool
}

type chosen struct {
	service *restful.WebService
	route   *restful.Route
}

func (r *routes) SelectRoute(services []*restful.WebService, req *http.Request) (*restful.WebService, *restful.Route, error) {
	key, plain := keyOfRoute(req)
	if !plain {
		return r.CurlyRouter.SelectRoute(services, req)
	}
	r.mu.RLock()
	c, ok := r.known[key]
	r.mu.RUnlock()
	if ok {
		return c.service, c.route, nil
	}
	service, route, err := r.CurlyRouter.SelectRoute(services, req)
	if err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.known == nil || len(r.known) >= mostRoutes {
			r.known = map[routeKey]chosen{}
		}
		r.known[key] = chosen{service, route}
	}
	return service, route, err
}

// keyOfRoute says no unless the path is no more than group, version, namespace, resource, name and subresource.
func keyOfRoute(req *http.Request) (routeKey, bool) {
	i, ok := request.RequestInfoFrom(req.Context())
	if !ok || !i.IsResourceRequest || len(i.Parts) == 0 || len(i.Parts) > 3 || i.Resource == "namespaces" {
		return routeKey{}, false
	}
	k := routeKey{
		method: req.Method, contentType: req.Header.Get("Content-Type"), accept: req.Header.Get("Accept"),
		group: i.APIGroup, version: i.APIVersion, resource: i.Resource, subresource: i.Subresource,
		namespaced: i.Namespace != "", named: len(i.Parts) > 1, bodiless: req.ContentLength == 0,
	}
	rest := req.URL.Path
	next := func(part string) bool {
		var slash, has bool
		rest, slash = strings.CutPrefix(rest, "/")
		rest, has = strings.CutPrefix(rest, part)
		return slash && has && part != ""
	}
	ok = next(i.APIPrefix) && (i.APIGroup == "" || next(i.APIGroup)) && next(i.APIVersion) && (!k.namespaced || next("namespaces") && next(i.Namespace))
	for _, part := range i.Parts {
		ok = ok && next(part)
	}
	// Only what is short is remembered, of text that a client chose.
	return k, ok && rest == "" && len(k.contentType)+len(k.accept) <= 512
}
