package noded

import (
	"context"
	"errors"
	"net/http"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/rest"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
	"github.com/tripod-cluster/tripod/noded/internal/ceph"
	"github.com/tripod-cluster/tripod/noded/internal/ceph/daemons"
)

func (d *daemon) newCephClient() *ceph.Client {
	return ceph.New(ceph.Config{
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
