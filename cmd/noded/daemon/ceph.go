package daemon

import (
	"context"
	"errors"
	"net/http"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/rest"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	cephnode "github.com/tripod-cluster/tripod/features/ceph/node"
	"github.com/tripod-cluster/tripod/features/ceph/node/daemons"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
)

func (d *daemon) newCephClient() *cephnode.Client {
	return cephnode.New(cephnode.Config{
		Node: d.node, API: restTarget{d.node.Kube.CoreV1().RESTClient()}, CSIDrivers: d.csi.csiDriverInformers.Storage().V1().CSIDrivers().Informer(),
		Register: func(ctx context.Context, socket string) error {
			return d.csi.drivers.Register(ctx, plugins.Plugin{Type: registration.CSIPlugin, Name: cephapi.Driver, Endpoint: socket, Versions: []string{"1.0.0"}})
		},
	})
}

// restTarget sends requests to the peer that a Kubernetes client uses.
type restTarget struct{ api rest.Interface }

func (t restTarget) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	client, ok := t.api.(*rest.RESTClient)
	if !ok {
		return nil, errors.New("the Kubernetes client has no HTTP client")
	}
	base := client.Get().URL()
	return hostapi.Endpoint{Client: client.Client, URL: base.Scheme + "://" + base.Host}.Send(route, r)
}

// withCephMemory adds the memory of this host's Ceph daemons to the resources that pods cannot request.
func withCephMemory(reserved v1.ResourceList) v1.ResourceList {
	if bytes := daemons.ReservedMemory(); bytes > 0 {
		reserved[v1.ResourceMemory] = *resource.NewQuantity(reserved.Memory().Value()+bytes, resource.BinarySI)
	}
	return reserved
}
