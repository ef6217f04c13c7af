package apiserver

import (
	"fmt"
	"net/http"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/endpoints/openapi"
	"k8s.io/apiserver/pkg/registry/rest"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/transport"
	aggregatorapiserver "k8s.io/kube-aggregator/pkg/apiserver"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kubernetes/cmd/kube-apiserver/app"
	"k8s.io/metrics/pkg/apis/metrics"
	"k8s.io/metrics/pkg/apis/metrics/install"

	"github.com/tripod-cluster/tripod/controlplane/metricsapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// metricsAPI serves metrics.k8s.io as a built-in group without an APIService. With an APIService, Helm would refuse to
// install metrics-server, whose APIService has the same name.
// metricsapi_discovery.go does the work of the APIService, and handles one that someone else creates.
type metricsAPI struct {
	scheme *runtime.Scheme
	metricsDiscovery
}

// newMetricsAPI prepares config. install does the rest once the server chain is built.
func newMetricsAPI(config *app.Config) *metricsAPI {
	u := &metricsAPI{scheme: runtime.NewScheme()}
	install.Install(u.scheme)
	metav1.AddToGroupVersion(u.scheme, schema.GroupVersion{Version: "v1"})

	// Upstream has the group's OpenAPI definitions but not their kinds, which kubectl explain needs.
	kube, own := config.KubeAPIs.ControlPlane.Generic, openapi.NewDefinitionNamer(u.scheme)
	for _, namer := range []*func(string) (string, spec.Extensions){&kube.OpenAPIConfig.GetDefinitionName, &kube.OpenAPIV3Config.GetDefinitionName} {
		fallback := *namer
		*namer = func(name string) (string, spec.Extensions) {
			if strings.HasPrefix(name, "io.k8s.metrics.") {
				return own.GetDefinitionName(name)
			}
			return fallback(name)
		}
	}
	u.versions = u.scheme.PrioritizedVersionsForGroup(metrics.GroupName)

	inside(&config.Aggregator.GenericConfig.Config, u.wrapAggregator)
	return u
}

// install adds the group to the server of the built-in groups.
func (u *metricsAPI) install(aggregator *aggregatorapiserver.APIAggregator, kube *genericapiserver.GenericAPIServer, f informers.SharedInformerFactory, dir pki.Dir) error {
	// NextProtos separates this transport from the one for logs and exec, which keeps no connections open. It ignores
	// the site's HTTP proxy.
	toNodes, err := transport.New(&transport.Config{Proxy: http.ProxyURL(nil), TLS: transport.TLSConfig{
		CAFile: dir.CACert(), CertFile: dir.KubeletClient().Cert, KeyFile: dir.KubeletClient().Key, ReloadTLSFiles: true, NextProtos: []string{"h2", "http/1.1"}}})
	if err != nil {
		return fmt.Errorf("create the transport for scraping nodes: %w", err)
	}
	podLister := podtable.NewLister(f.Core().V1().Pods().Informer()).PodLister(podForMetrics)
	nodes, pods := metricsapi.New(metricsapi.Config{Nodes: f.Core().V1().Nodes().Lister(), Pods: podLister, Transport: toNodes})
	group := genericapiserver.NewDefaultAPIGroupInfo(metrics.GroupName, u.scheme, metav1.ParameterCodec, serializer.NewCodecFactory(u.scheme))
	for _, v := range u.versions {
		group.VersionedResourcesStorageMap[v.Version] = map[string]rest.Storage{"nodes": nodes, "pods": pods}
	}
	if err := kube.InstallAPIGroup(&group); err != nil {
		return err
	}
	return u.watchAPIServices(aggregator, kube)
}

// podForMetrics adds the states of the containers to the row's fields. A list of all whole pods would take five times
// the memory.
func podForMetrics(row *podtable.Row) *corev1.Pod {
	states := func(statuses []corev1.ContainerStatus) (reduced []corev1.ContainerStatus) {
		for i := range statuses {
			reduced = append(reduced, corev1.ContainerStatus{Name: statuses[i].Name, State: statuses[i].State})
		}
		return reduced
	}
	pod, whole := row.Partial(), &row.Pod().Status
	pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses = states(whole.InitContainerStatuses), states(whole.ContainerStatuses)
	pod.Status.EphemeralContainerStatuses = states(whole.EphemeralContainerStatuses)
	return pod
}
