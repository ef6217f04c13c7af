package peer

import (
	"context"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/features/usage/peer/workloads"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const (
	nodeTimeout = 8 * time.Second
	pollTimeout = 45 * time.Second
	// A node without a PVC is asked one round less often for each idleNodesPerRound nodes of the cluster, because every
	// request costs a TLS handshake. maxIdleRounds still gives each sample of the history a measurement.
	idleNodesPerRound, maxIdleRounds = 300, 4
)

var errNotSynced = errors.New("the leader's caches have not synced")

// cachedObjects is what a round reads from the leader's caches.
type cachedObjects struct {
	nodes     []*corev1.Node
	claims    map[string]claimUse
	workloads workloads.Cluster
}

func readCaches(factory informers.SharedInformerFactory) (cachedObjects, error) {
	core, apps, classes := factory.Core().V1(), factory.Apps().V1(), factory.Storage().V1().StorageClasses()
	for _, informer := range []cache.SharedIndexInformer{
		core.Nodes().Informer(), core.Pods().Informer(), core.PersistentVolumeClaims().Informer(), classes.Informer(),
		apps.Deployments().Informer(), apps.ReplicaSets().Informer(), apps.StatefulSets().Informer(), apps.DaemonSets().Informer(),
	} {
		if !informer.HasSynced() {
			return cachedObjects{}, errNotSynced
		}
	}
	var err error
	c := cachedObjects{nodes: listAll(core.Nodes().Lister().List, &err), workloads: workloads.Cluster{
		Deployments: listAll(apps.Deployments().Lister().List, &err), ReplicaSets: apps.ReplicaSets().Lister(),
		StatefulSets: listAll(apps.StatefulSets().Lister().List, &err), DaemonSets: listAll(apps.DaemonSets().Lister().List, &err),
		Pods:     listAll(podtable.NewLister(core.Pods().Informer()).List, &err),
		OffNodes: sets.New[string](), DownNodes: sets.New[string](),
	}}
	c.claims = findClaimUses(listAll(core.PersistentVolumeClaims().Lister().List, &err), listAll(classes.Lister().List, &err), c.workloads.Pods)
	for _, node := range c.nodes {
		switch {
		case kubenode.ReadyCondition(node).Status == corev1.ConditionTrue:
		case machine.OffOnPurpose(node):
			c.workloads.OffNodes.Insert(node.Name)
		default:
			c.workloads.DownNodes.Insert(node.Name)
		}
	}
	return c, err
}

// listAll returns all objects of a lister, and adds its error to errs.
func listAll[T any](list func(labels.Selector) ([]T, error), errs *error) []T {
	objects, err := list(labels.Everything())
	*errs = errors.Join(*errs, err)
	return objects
}

// dueNodes returns the nodes to ask in the round with the given number.
func (c cachedObjects) dueNodes(number uint32) (due []hostclient.Host) {
	withClaims := sets.New[string]()
	for _, use := range c.claims {
		withClaims.Insert(use.nodes...)
	}
	idleRounds := uint32(min(1+len(c.nodes)/idleNodesPerRound, maxIdleRounds))
	for _, node := range c.nodes {
		isDue := withClaims.Has(node.Name) || crc32.ChecksumIEEE([]byte(node.Name))%idleRounds == number%idleRounds
		if isDue && kubenode.ReadyCondition(node).Status != corev1.ConditionUnknown {
			due = append(due, hostclient.ForNode(node))
		}
	}
	rand.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] }) // If time runs out, other nodes are left out next time.
	return due
}

// askNodes returns the reports of the nodes that answer. Other warnings cover a node that does not. A node that lacks
// the route, as after a rollback, has an empty report.
func askNodes(ctx context.Context, target hostclient.TargetFunc, nodes []hostclient.Host) map[string]usage.Report {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	reports := map[string]usage.Report{}
	for _, result := range hostclient.FanOut(ctx, nodes, hostclient.Limits{Concurrency: 32, Timeout: nodeTimeout}, func(ctx context.Context, node hostclient.Host) (usage.Report, error) {
		return hostapi.Call(ctx, target(node), usage.ReportRoute, hostapi.None{})
	}) {
		if result.Err == nil || errors.Is(result.Err, hostapi.ErrUnsupported) {
			reports[result.Host.Name] = result.Value
		}
	}
	return reports
}
