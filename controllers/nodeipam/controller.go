package nodeipam

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// BeforeAnnotation is where a node that registers again tells which blocks it had;
// noded writes it (nodeagent/node).
const BeforeAnnotation = "tripod.dev/pod-cidr-before"

// retryFull is how often a node without a block asks again.
const retryFull = time.Minute

type controller struct {
	client kubernetes.Interface
	add    AddBlock
	nodes  corelisters.NodeLister
	events record.EventRecorder
	log    *slog.Logger

	mu     sync.Mutex
	pools  []*pool              // one a family
	filled bool                 // the pools hold what the API server had
	given  map[string]types.UID // nodes that have been written, by name: the cache may be behind
}

// AddBlock gives a node that has a block one of the other family, which the API lets no client do.
type AddBlock func(ctx context.Context, node string, uid types.UID, block netip.Prefix) error

// New builds the controller. Each node gets a block of each of the networks; add is
// needed where there are two.
func New(d runtime.Deps, q runtime.Queue, pods networks.Ranges, add AddBlock) (runtime.Controller, error) {
	nodes := d.Informers.Core().V1().Nodes()
	c := &controller{client: d.Client, add: add, nodes: nodes.Lister(), events: d.Recorder, log: d.Log, given: map[string]types.UID{}}
	for _, network := range pods {
		p, err := newPool(network, networks.BlockBits(network))
		if err != nil {
			return runtime.Controller{}, err
		}
		c.pools = append(c.pools, p)
	}
	return runtime.Controller{
		Sources: []runtime.Source{runtime.On(nodes.Informer(), runtime.Handlers[*corev1.Node]{
			Add: func(n *corev1.Node) { q.Add(n.Name) },
			Update: func(o, n *corev1.Node) {
				if n.Spec.PodCIDR == "" || !slices.Equal(o.Spec.PodCIDRs, n.Spec.PodCIDRs) || o.UID != n.UID {
					q.Add(n.Name)
				}
			},
			Delete: func(n *corev1.Node) { q.Add(n.Name) },
		})},
		Reconcile:  c.reconcile,
		Background: []func(context.Context) error{func(ctx context.Context) error { return c.syncKubeadmConfigMapLoop(ctx, pods) }},
	}, nil
}

func (c *controller) reconcile(ctx context.Context, name string) (time.Duration, error) {
	if err := c.fill(ctx); err != nil {
		return 0, err
	}
	node, err := c.nodes.Get(name)
	switch {
	case apierrors.IsNotFound(err):
		c.mu.Lock()
		for _, p := range c.pools {
			p.release(name)
		}
		delete(c.given, name)
		c.mu.Unlock()
		return 0, nil
	case err != nil:
		return 0, err
	}
	lacks, full := c.reserve(node)
	if len(lacks) > 0 {
		if err := c.assign(ctx, node, lacks); err != nil {
			return 0, err
		}
	}
	if full != nil {
		c.events.Event(node, corev1.EventTypeWarning, "CIDRNotAvailable", full.Error())
		c.log.Error("cannot allocate a pod CIDR to the node", "node", name, "err", full)
		return retryFull, nil
	}
	if len(lacks) > 0 {
		c.mu.Lock()
		c.given[name] = node.UID
		c.mu.Unlock()
	}
	return 0, nil
}

// reserve returns the blocks that node lacks, in their order, up to a network that is full.
func (c *controller) reserve(node *corev1.Node) (lacks networks.Ranges, full error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	has, err := c.occupy(node)
	if err != nil {
		c.events.Event(node, corev1.EventTypeWarning, "CIDRConflict", err.Error())
		c.log.Error("two nodes have the same pod CIDR", "node", node.Name, "err", err)
		return nil, nil
	}
	if uid, given := c.given[node.Name]; given && uid == node.UID || node.DeletionTimestamp != nil || len(has) >= len(c.pools) {
		return nil, nil
	}
	before, _ := networks.ParseRanges(node.Annotations[BeforeAnnotation]) // only a wish
	for _, p := range c.pools {
		family := networks.FamilyOf(p.network.Addr())
		if has.Of(family).IsValid() {
			continue
		}
		wish := before.Of(family)
		// The second block has the number of the first. A snapshot of before the second family takes it from the Node and
		// not from its pods: it must be the same one again, in whatever order the nodes come.
		if i, ok := c.pools[0].byNode[node.Name]; ok && !wish.IsValid() && i < p.size {
			wish = p.block(i)
		}
		block, err := p.take(node.Name, wish)
		if err != nil {
			return lacks, err
		}
		lacks = append(lacks, block)
	}
	return lacks, nil
}

// fill reads the blocks in use from the API server once.
func (c *controller) fill(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.filled {
		return nil
	}
	list, err := c.client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("read the pod CIDRs in use: %w", err)
	}
	for i := range list.Items {
		if _, err := c.occupy(&list.Items[i]); err != nil {
			c.log.Error("two nodes have the same pod CIDR", "node", list.Items[i].Name, "err", err)
		}
	}
	c.filled = true
	return nil
}

// occupy notes all blocks that node has, and returns them.
func (c *controller) occupy(node *corev1.Node) (networks.Ranges, error) {
	has, err := networks.ParseRanges(cmp.Or(strings.Join(node.Spec.PodCIDRs, ","), node.Spec.PodCIDR))
	if err != nil {
		return nil, fmt.Errorf("pod CIDRs of node %s: %w", node.Name, err)
	}
	for _, p := range c.pools {
		err = errors.Join(err, p.occupy(node.Name, has.Of(networks.FamilyOf(p.network.Addr()))))
	}
	return has, err
}

// assign writes the blocks. Whatever the outcome they stay reserved for the node:
// a failed request may have been carried out.
func (c *controller) assign(ctx context.Context, node *corev1.Node, blocks networks.Ranges) error {
	patch, err := json.Marshal(map[string]any{
		// Not onto another node of the same name.
		"metadata": map[string]any{"uid": node.UID},
		"spec":     map[string]any{"podCIDR": blocks[0], "podCIDRs": blocks},
	})
	if err != nil {
		return err
	}
	if node.Spec.PodCIDR == "" {
		_, err = c.client.CoreV1().Nodes().Patch(ctx, node.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{})
	} else {
		err = c.add(ctx, node.Name, node.UID, blocks[0])
	}
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("assign node %s the pod CIDR %s: %w", node.Name, blocks, err)
	}
	c.log.Info("assigned a pod CIDR to the node", "node", node.Name, "cidr", blocks.String())
	return nil
}
