//go:build system

package scale

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
	"github.com/tripod-cluster/tripod/test/harness/hollow"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// cluster is a control plane under measurement, with its nodes and workloads.
type cluster struct {
	options
	t     *testing.T
	ctx   context.Context
	abort context.CancelCauseFunc
	side  string
	file  *resultFile
	run   *report.Run // of the current size

	plane   *plane.Plane
	clients []*kubernetes.Clientset // by host
	stores  []*clientv3.Client      // by host
	nodes   *hollow.Cluster
	probes  *probePods

	killedMu sync.Mutex // The nodes also read killed. Only the measuring goroutine writes it.
	killed   int        // the host that is down, or -1

	progress atomic.Int64
	turn     atomic.Int64 // spreads the administrator's requests

	workloads, pods    int
	services, policies atomic.Int64
	fillElections      uint64
	lastTerm           uint64 // the Raft term after the last part, or 0 if it is unknown
	podCPUAt100Nodes   float64
	idle               counters           // of the current size
	empty              map[string]float64 // the measurements before the first node, by key
}

func newCluster(t *testing.T, side string, p *plane.Plane, behavior hollow.Behavior, o options, file *resultFile) *cluster {
	c := &cluster{options: o, t: t, side: side, file: file, plane: p, killed: -1, probes: newProbePods()}
	limited, cancel := context.WithTimeoutCause(t.Context(), o.timeLimit, fmt.Errorf("the time limit of %s has passed", o.timeLimit))
	t.Cleanup(cancel)
	c.ctx, c.abort = context.WithCancelCause(limited)

	p.AnswerNodeProbes(t, testpods.NodeNetwork)
	trust, err := rest.TLSConfigFor(p.Config(t))
	if err != nil {
		t.Fatal(err)
	}
	config := hollow.Config{Behavior: behavior, Roots: trust.RootCAs, Certificate: p.NodeCertificates(t), OnPod: c.probes.observe}
	config.Store.Write = c.writeValues
	config.Store.LoadBatchSize, _ = c.transactionLimits()
	config.Store.RenewalBatchSize = opsPerTransaction // A cache that misses a renewal gets the next one.
	if side == report.Upstream {
		config.Store.RenewalBatchSize = 1
	}
	for i := range p.Peers() {
		c.clients, c.stores = append(c.clients, p.ClientOf(t, i)), append(c.stores, p.Etcd(t, i))
		config.Servers = append(config.Servers, strings.TrimPrefix(p.Spread(i), "https://"))
	}
	c.nodes = hollow.New(c.ctx, config)
	if err := c.withStallTimeout(func(ctx context.Context) error { return c.createNamespace(ctx, probeNamespace) }); err != nil {
		t.Fatal(err)
	}
	return c
}

// authorizeKubeProxy lets a hollow node send kube-proxy's requests with the kubelet's certificate.
func (c *cluster) authorizeKubeProxy() {
	_, err := c.admin().RbacV1().ClusterRoleBindings().Create(c.ctx, &rbacv1.ClusterRoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: "hollow-kube-proxy"},
		Subjects:   []rbacv1.Subject{{Kind: rbacv1.GroupKind, Name: "system:nodes"}},
		RoleRef:    rbacv1.RoleRef{Kind: "ClusterRole", Name: "system:node-proxier"},
	}, metav1.CreateOptions{})
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) setKilled(host int) {
	c.killedMu.Lock()
	defer c.killedMu.Unlock()
	c.killed = host
}

// nextHost returns the running hosts in turn.
func (c *cluster) nextHost() int {
	c.killedMu.Lock()
	defer c.killedMu.Unlock()
	host := int(c.turn.Add(1)) % len(c.clients)
	if host == c.killed {
		return (host + 1) % len(c.clients)
	}
	return host
}

func (c *cluster) admin() *kubernetes.Clientset { return c.clients[c.nextHost()] }

func (c *cluster) store() *clientv3.Client { return c.stores[c.nextHost()] }

func storeStatus(ctx context.Context, store *clientv3.Client) (*clientv3.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return store.Status(ctx, store.Endpoints()[0])
}

func (c *cluster) raftTerm(ctx context.Context) (uint64, error) {
	status, err := storeStatus(ctx, c.store())
	if err != nil {
		return 0, err
	}
	return status.RaftTerm, nil
}

// leader returns the host whose scheduler is active.
func (c *cluster) leader(ctx context.Context) (host int, err error) {
	err = retry(ctx, func(ctx context.Context) error {
		for host = range c.stores {
			if leads, err := c.leads(ctx, host); leads || err != nil {
				return err
			}
		}
		return errors.New("no host is the leader")
	})
	return host, err
}

func (c *cluster) leads(ctx context.Context, host int) (bool, error) {
	if c.side == report.Upstream {
		lease, err := c.admin().CoordinationV1().Leases(metav1.NamespaceSystem).Get(ctx, "kube-scheduler", metav1.GetOptions{})
		return err == nil && lease.Spec.HolderIdentity != nil && strings.HasPrefix(*lease.Spec.HolderIdentity, c.plane.HostName(host)+"_"), err
	}
	status, err := storeStatus(ctx, c.stores[host])
	return err == nil && status.Leader == status.Header.MemberId, err
}
