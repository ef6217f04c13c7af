package apiserver

import (
	"net/http"
	"strings"
	"sync"

	"github.com/emicklei/go-restful/v3"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/writeroutes"
)

// maxCachedRoutes limits the cache, because clients control the media types in its keys.
const maxCachedRoutes = 4096

// cachingRouter caches the decisions of upstream's router. That router compares each request with every route of its
// API group, about 300 in the core group, although the result does not depend on the namespace or name.
type cachingRouter struct {
	restful.CurlyRouter
	writes *writeroutes.Routes

	mu    sync.RWMutex
	cache map[routeKey]selectedRoute
}

type routeKey struct {
	method, contentType, accept           string
	group, version, resource, subresource string
	namespaced, named, emptyBody          bool
}

type selectedRoute struct {
	service *restful.WebService
	route   *restful.Route
}

// newCachingRouter adds an admission plugin to builtIn, so it must precede the creation of that server.
func newCachingRouter(builtIn *genericapiserver.Config) *cachingRouter {
	return &cachingRouter{writes: writeroutes.New(builtIn)}
}

func (r *cachingRouter) SelectRoute(services []*restful.WebService, req *http.Request) (*restful.WebService, *restful.Route, error) {
	key, cacheable := routeKeyOf(req)
	if !cacheable {
		return r.CurlyRouter.SelectRoute(services, req)
	}
	r.mu.RLock()
	c, ok := r.cache[key]
	r.mu.RUnlock()
	if ok {
		return c.service, c.route, nil
	}
	service, route, err := r.CurlyRouter.SelectRoute(services, req)
	if err == nil {
		route = r.writes.Replace(route, key.contentType)
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.cache == nil || len(r.cache) >= maxCachedRoutes {
			r.cache = map[routeKey]selectedRoute{}
		}
		r.cache[key] = selectedRoute{service, route}
	}
	return service, route, err
}

// routeKeyOf returns the cache key of a request. It returns false unless the path consists only of group, version,
// namespace, resource, name and subresource.
func routeKeyOf(req *http.Request) (routeKey, bool) {
	i, ok := request.RequestInfoFrom(req.Context())
	if !ok || !i.IsResourceRequest || len(i.Parts) == 0 || len(i.Parts) > 3 || i.Resource == "namespaces" {
		return routeKey{}, false
	}
	k := routeKey{
		method: req.Method, contentType: req.Header.Get("Content-Type"), accept: req.Header.Get("Accept"),
		group: i.APIGroup, version: i.APIVersion, resource: i.Resource, subresource: i.Subresource,
		namespaced: i.Namespace != "", named: len(i.Parts) > 1, emptyBody: req.ContentLength == 0,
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
	// The client controls these headers, so only short ones are cached.
	return k, ok && rest == "" && len(k.contentType)+len(k.accept) <= 512
}
