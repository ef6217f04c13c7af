package apiserver

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"

	apidiscoveryv2 "k8s.io/api/apidiscovery/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/endpoints/discovery/aggregated"
	"k8s.io/apiserver/pkg/endpoints/handlers/negotiation"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/client-go/tools/cache"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
	aggregatorapiserver "k8s.io/kube-aggregator/pkg/apiserver"
	aggregatorscheme "k8s.io/kube-aggregator/pkg/apiserver/scheme"
	"k8s.io/kube-openapi/pkg/handler3"
	"k8s.io/metrics/pkg/apis/metrics"
)

// metricsGroupPriority is the priority that metrics-server uses. It is below all built-in groups, so that "nodes" and
// "pods" resolve to those first.
const metricsGroupPriority = 100

// metricsDiscovery lists the built-in metrics.k8s.io in discovery, unless an APIService routes a version of that group
// to another server. In that case all built-in versions are hidden, or kubectl and the autoscaler could read from
// different sources.
type metricsDiscovery struct {
	versions                 []schema.GroupVersion    // the preferred one first
	externallyServedVersions atomic.Pointer[[]string] // versions that another server provides
}

func (s *metricsDiscovery) externalVersions() []string {
	if p := s.externallyServedVersions.Load(); p != nil {
		return *p
	}
	return nil
}

// watchAPIServices keeps externallyServedVersions and kube's discovery information in sync with the APIServices.
func (s *metricsDiscovery) watchAPIServices(aggregator *aggregatorapiserver.APIAggregator, kube *genericapiserver.GenericAPIServer) error {
	s.addToDiscovery(kube)
	kube.Handler.Director = s.wrapOpenAPIIndex(kube.Handler.Director)
	services := aggregator.APIRegistrationInformers.Apiregistration().V1().APIServices().Informer()
	update := func(any) {
		var external []string
		for _, o := range services.GetStore().List() {
			if a, ok := o.(*apiregistrationv1.APIService); ok && a.Spec.Group == metrics.GroupName && a.Spec.Service != nil {
				external = append(external, a.Spec.Version)
			}
		}
		previous := s.externalVersions()
		s.externallyServedVersions.Store(&external)
		switch {
		case previous == nil && external != nil:
			for _, v := range s.versions {
				kube.AggregatedDiscoveryGroupManager.RemoveGroupVersion(metav1.GroupVersion(v))
			}
		case previous != nil && external == nil:
			s.addToDiscovery(kube)
		}
	}
	_, err := services.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: update, UpdateFunc: func(_, o any) { update(o) }, DeleteFunc: update})
	return err
}

// addToDiscovery adds the group to aggregated discovery.
func (s *metricsDiscovery) addToDiscovery(kube *genericapiserver.GenericAPIServer) {
	for _, v := range s.versions {
		resource := func(name, kind string, scope apidiscoveryv2.ResourceScope) apidiscoveryv2.APIResourceDiscovery {
			return apidiscoveryv2.APIResourceDiscovery{Resource: name, SingularResource: strings.ToLower(kind), Scope: scope, Verbs: []string{"get", "list"},
				ResponseKind: &metav1.GroupVersionKind{Group: v.Group, Version: v.Version, Kind: kind}}
		}
		kube.AggregatedDiscoveryGroupManager.AddGroupVersion(v.Group, apidiscoveryv2.APIVersionDiscovery{Version: v.Version, Freshness: apidiscoveryv2.DiscoveryFreshnessCurrent,
			Resources: []apidiscoveryv2.APIResourceDiscovery{resource("nodes", "NodeMetrics", apidiscoveryv2.ScopeCluster), resource("pods", "PodMetrics", apidiscoveryv2.ScopeNamespace)}})
		kube.AggregatedDiscoveryGroupManager.SetGroupVersionPriority(metav1.GroupVersion(v), metricsGroupPriority, metricsGroupPriority)
	}
}

// wrapOpenAPIIndex serves the index of OpenAPI v3 documents in front of the server of the built-in groups. The
// aggregator polls it every second. It is computed once with and once without our group, because nothing else changes
// it.
func (s *metricsDiscovery) wrapOpenAPIIndex(kube http.Handler) http.Handler {
	var lists atomic.Pointer[[2][]byte]
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/openapi/v3" && lists.Load() == nil {
			response := httptest.NewRecorder()
			kube.ServeHTTP(response, r)
			var all handler3.OpenAPIV3Discovery
			if response.Code == http.StatusOK && json.Unmarshal(response.Body.Bytes(), &all) == nil {
				for _, v := range s.versions {
					delete(all.Paths, "apis/"+v.String())
				}
				if without, err := json.Marshal(all); err == nil {
					lists.Store(&[2][]byte{response.Body.Bytes(), without})
				}
			}
		}
		both := lists.Load()
		if r.URL.Path != "/openapi/v3" || both == nil {
			kube.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(both[min(len(s.externalVersions()), 1)]) // an in-memory write to the aggregator
	})
}

// wrapAggregator returns the handler that runs after authorization and before the aggregator.
func (s *metricsDiscovery) wrapAggregator(next http.Handler) http.Handler {
	legacy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.listGroups(next, w, r) })
	negotiated := aggregated.WrapAggregatedDiscoveryToHandler(legacy, next, nil)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		external := s.externalVersions()
		rest, inGroup := strings.CutPrefix(r.URL.Path, "/apis/"+metrics.GroupName+"/")
		version, _, _ := strings.Cut(rest, "/")
		switch {
		case external == nil && r.URL.Path == "/apis":
			negotiated.ServeHTTP(w, r)
		case external == nil && r.URL.Path == "/apis/":
			legacy(w, r)
		case external != nil && inGroup && version != "" && !slices.Contains(external, version):
			http.NotFound(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// listGroups adds our group to the aggregator's legacy group list, which is built only from APIServices.
func (s *metricsDiscovery) listGroups(aggregator http.Handler, w http.ResponseWriter, r *http.Request) {
	req, response := r.Clone(r.Context()), httptest.NewRecorder()
	req.Header = http.Header{"Accept": {"application/json"}}
	aggregator.ServeHTTP(response, req)
	var list metav1.APIGroupList
	if response.Code != http.StatusOK || json.Unmarshal(response.Body.Bytes(), &list) != nil ||
		slices.ContainsFunc(list.Groups, func(g metav1.APIGroup) bool { return g.Name == metrics.GroupName }) {
		aggregator.ServeHTTP(w, r)
		return
	}
	group := metav1.APIGroup{Name: metrics.GroupName}
	for _, v := range s.versions {
		group.Versions = append(group.Versions, metav1.GroupVersionForDiscovery{GroupVersion: v.String(), Version: v.Version})
	}
	group.PreferredVersion = group.Versions[0]
	list.Groups = append(list.Groups, group)
	responsewriters.WriteObjectNegotiated(aggregatorscheme.Codecs, negotiation.DefaultEndpointRestrictions, schema.GroupVersion{}, w, r, http.StatusOK, &list, false)
}
