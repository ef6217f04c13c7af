package apiserver

import (
	"fmt"

	apiextensions "k8s.io/apiextensions-apiserver/pkg/apiserver"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/util/webhook"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	aggregator "k8s.io/kube-aggregator/pkg/apiserver/scheme"
	"k8s.io/kubernetes/cmd/kube-apiserver/app"
	"k8s.io/kubernetes/cmd/kube-apiserver/app/options"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/controlplane"
	servers "k8s.io/kubernetes/pkg/controlplane/apiserver"
	serveroptions "k8s.io/kubernetes/pkg/controlplane/apiserver/options"
	"k8s.io/kubernetes/pkg/generated/openapi"

	_ "github.com/tripod-cluster/tripod/controlplane/apiserver/internal/fastequal" // It speeds up upstream's comparisons.
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/nodegraph"
)

// schemes covers all built-in types.
var schemes = []*runtime.Scheme{legacyscheme.Scheme, apiextensions.Scheme, aggregator.Scheme}

// buildUpstreamConfig repeats the steps of upstream's app.NewConfig, in order to install the in-process transport between the
// first two. The first step creates the loopback client, and admission plugins start to use it in the second.
func buildUpstreamConfig(o options.CompletedOptions, addInformers func(informers.SharedInformerFactory)) (*app.Config, *loopback, error) {
	// Authentication and authorization would create the informers of pods and nodes, so they are set up afterwards.
	authentication, authorization := o.Authentication, o.Authorization
	o.Authentication, o.Authorization = nil, nil
	generic, informers, storage, err := servers.BuildGenericConfig(o.CompletedOptions, schemes, controlplane.DefaultAPIResourceConfigSource(), openapi.GetOpenAPIDefinitions, o.InformerName)
	o.Authentication, o.Authorization = authentication, authorization
	if err != nil {
		return nil, nil, err
	}
	addInformers(informers)
	if err := applyAccessControl(o.CompletedOptions, generic, informers); err != nil {
		return nil, nil, err
	}
	self, err := newLoopback(generic.LoopbackClientConfig)
	if err != nil {
		return nil, nil, err
	}
	builtIn, resolver, initializers, err := app.CreateKubeAPIServerConfig(o, generic, admissionInformerFactory{SharedInformerFactory: informers}, storage)
	if err != nil {
		return nil, nil, err
	}
	builtIn.ControlPlane.VersionedInformers = informers // Only the admission plugins may keep their factory.
	c, kube := &app.Config{Options: o, KubeAPIs: builtIn}, builtIn.ControlPlane
	kube.ProxyTransport.Proxy = nil // the proxy subresources lead to pods and Services, so they ignore the site's HTTP proxy
	credentials := webhook.NewDefaultAuthenticationInfoResolverWrapper(kube.ProxyTransport, kube.Generic.EgressSelector, kube.Generic.LoopbackClientConfig, kube.Generic.TracerProvider)
	if c.ApiExtensions, err = servers.CreateAPIExtensionsConfig(*kube.Generic, informers, initializers, o.CompletedOptions, o.MasterCount, resolver, credentials); err != nil {
		return nil, nil, err
	}
	c.Aggregator, err = servers.CreateAggregatorConfig(*kube.Generic, o.CompletedOptions, informers, resolver, kube.ProxyTransport, kube.PeerProxy, initializers)
	return c, self, err
}

// applyAccessControl sets up authentication and authorization. Tripod's authorizers always include Node and RBAC.
func applyAccessControl(o serveroptions.CompletedOptions, c *genericapiserver.Config, factory informers.SharedInformerFactory) error {
	client, err := kubernetes.NewForConfig(c.LoopbackClientConfig)
	if err != nil {
		return fmt.Errorf("loopback client: %w", err)
	}
	ctx := wait.ContextForChannel(c.DrainedNotify())
	if err := o.Authentication.ApplyTo(ctx, &c.Authentication, c.SecureServing, c.EgressSelector, c.OpenAPIConfig, c.OpenAPIV3Config, client, factory, c.APIServerID); err != nil {
		return err
	}
	c.Authorization.Authorizer, err = nodegraph.NewAuthorizer(factory, func(factory informers.SharedInformerFactory) (a authorizer.Authorizer, err error) {
		a, c.RuleResolver, _, err = servers.BuildAuthorizer(ctx, o, c.EgressSelector, c.APIServerID, factory)
		return a, err
	})
	if err != nil {
		return fmt.Errorf("invalid authorization config: %w", err)
	}
	return nil
}
