package feature

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// Node is what all features share: the node's name and configuration, and its view of the cluster.
type Node struct {
	Name string
	Log  *slog.Logger
	// Config returns the configuration that is in effect.
	Config func() config.Config
	// LoadConfig reads noded.yaml as the next start would.
	LoadConfig func() (config.Config, error)
	// CheckNextStart returns the error with which noded.yaml would make the next start fail.
	CheckNextStart func() error

	Kube  kubernetes.Interface
	Peers *peers.Set
	Feed  *nodefeed.Receiver
	// Informers has the ServiceCIDRs and the Nodes. Every Node has only the fields that nodefeed.Project keeps.
	Informers informers.SharedInformerFactory
}

// Object returns this node's cached Node. It fails until the Node is registered.
func (n *Node) Object() (*v1.Node, error) {
	return n.Informers.Core().V1().Nodes().Lister().Get(n.Name)
}

// Patch applies a merge patch to this node's Node.
func (n *Node) Patch(ctx context.Context, patch []byte) error {
	_, err := n.Kube.CoreV1().Nodes().Patch(ctx, n.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}

// ScaledInterval returns the time over which the nodes spread requests that all of them send. It grows with the cluster,
// so that 5,000 nodes send no more of them per second than 500.
func (n *Node) ScaledInterval() time.Duration {
	nodes := len(n.Informers.Core().V1().Nodes().Informer().GetStore().ListKeys())
	return min(max(15*time.Second, time.Duration(nodes)*60*time.Millisecond), 5*time.Minute)
}

// ConfigFile returns the path of noded.yaml.
func (n *Node) ConfigFile() string { return filepath.Join(n.Config().Dir, filepath.Base(config.Path)) }
