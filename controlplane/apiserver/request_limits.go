package apiserver

import (
	"fmt"
	"net/http"
	"slices"

	metascheme "k8s.io/apimachinery/pkg/apis/meta/internalversion/scheme"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/user"
	genericapiserver "k8s.io/apiserver/pkg/server"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/kubernetes/cmd/kube-apiserver/app"
	"k8s.io/kubernetes/pkg/registry/resource/resourceclaim"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/objectlimits"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestlimits"
	"github.com/tripod-cluster/tripod/internal/heap"
)

// limitRequests bounds the memory and time of requests. Upstream limits only the size of a body. No mutating admission
// plugin may be added afterwards.
func (s *Server) limitRequests(config *app.Config) error {
	front := &config.Aggregator.GenericConfig.Config
	core, err := corev1.NewForConfig(s.generic.LoopbackClientConfig)
	if err != nil {
		return fmt.Errorf("loopback client: %w", err)
	}
	claims := resourceclaim.NewStrategy(core.Namespaces(), s.generic.Authorization.Authorizer)
	plugin := objectlimits.Plugin{ClaimStatusStrategy: resourceclaim.NewStatusStrategy(claims)}
	for _, c := range []*genericapiserver.Config{front, s.generic, &config.ApiExtensions.GenericConfig.Config} {
		c.AdmissionControl = admission.NewChainHandler(c.AdmissionControl, plugin)
		c.JSONPatchMaxCopyBytes = requestlimits.MaxCopyBytes
	}
	limits := requestlimits.Config{
		Server: front, Memory: int64(heap.MemoryCapacity()), StoredSize: s.backend.StoredSize, CheckServed: s.settings.CheckServed,
		Schemes: slices.Concat(schemes, []*runtime.Scheme{metascheme.Scheme}), IsSystemUser: isSystemUser,
	}
	build := front.BuildHandlerChainFunc
	front.BuildHandlerChainFunc = func(api http.Handler, c *genericapiserver.Config) http.Handler {
		return requestlimits.SelectorFilter(build(api, c), c.Serializer)
	}
	inside(front, func(next http.Handler) http.Handler { return requestlimits.Filter(next, limits) })
	return nil
}

func isSystemUser(who user.Info) bool {
	groups := who.GetGroups()
	return who.GetName() == user.APIServerUser || slices.Contains(groups, controllerauth.Group) || slices.Contains(groups, user.NodesGroup)
}
