package noderole

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	syncInterval = 5 * time.Second
	// reprobeInterval is the time between probes of a peer whose Node already has the label.
	reprobeInterval = time.Minute
	// maxFailures is the number of consecutive failed passes after which the task reports an error.
	maxFailures  = 6
	patchTimeout = 30 * time.Second
)

// API gives access to the peer's own API server.
type API interface {
	Client() (kubernetes.Interface, error)
	CachedNodes() []*corev1.Node
}

// Labeler sets and removes the role label. It runs on the leader.
type Labeler struct {
	Members func() []raftfsm.Member
	API     API
	PKI     pki.Dir
	Log     *slog.Logger
}

// Run updates the labels until ctx is cancelled, or until a failure persists.
func (l Labeler) Run(ctx context.Context) error {
	ticker := time.NewTicker(syncInterval)
	defer ticker.Stop()
	for pass, failures := 0, 0; ; pass++ {
		if err := l.sync(ctx, pass%int(reprobeInterval/syncInterval) == 0); err == nil {
			failures = 0
		} else if failures++; failures == maxFailures {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// sync makes one pass over the Nodes. Unless probeAll is set, it probes only the peers that have no labeled Node.
func (l Labeler) sync(ctx context.Context, probeAll bool) error {
	nodes, nodeByPeer := l.API.CachedNodes(), map[string]string{}
	for _, member := range l.Members() {
		id := member.ID.String()
		nodeByPeer[id] = ""
		if probeAll || !slices.ContainsFunc(nodes, func(node *corev1.Node) bool { return node.Labels[kubenode.PeerLabel] == id }) {
			ca, err := l.PKI.Authority()
			if err != nil {
				return fmt.Errorf("load the cluster CA: %w", err)
			}
			nodeByPeer[id] = l.findNode(ctx, ca.Pool(), member, nodes)
		}
	}
	var errs []error
	for _, node := range nodes {
		if changes := labelChanges(node, nodeByPeer); len(changes) > 0 {
			errs = append(errs, l.patch(ctx, node, changes))
		}
	}
	return errors.Join(errs...)
}

// findNode returns the name of the node on a peer's host, or "" if none answers.
func (l Labeler) findNode(ctx context.Context, roots *x509.CertPool, member raftfsm.Member, nodes []*corev1.Node) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	address, _, err := net.SplitHostPort(member.PeerAddr)
	if err != nil {
		return ""
	}
	for _, port := range candidatePorts(nodes, address) {
		name, err := probeNode(ctx, roots, address, port)
		if err == nil {
			return name
		}
		l.Log.Debug("no node answers on the peer's host", "peer", member.Name, "port", port, "error", err)
	}
	return ""
}

// patch changes the labels of a Node, unless the Node has changed since it was read. The next pass handles that case.
func (l Labeler) patch(ctx context.Context, node *corev1.Node, labels map[string]any) error {
	client, err := l.API.Client()
	if err != nil {
		return err
	}
	body, err := json.Marshal(map[string]any{"metadata": map[string]any{"resourceVersion": node.ResourceVersion, "labels": labels}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patchTimeout)
	defer cancel()
	_, err = client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, body, metav1.PatchOptions{FieldManager: "tripod-node-roles"})
	if err != nil && !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
		return fmt.Errorf("update the label %s of node %s: %w", roleLabel, node.Name, err)
	}
	return nil
}

// Feature runs the Labeler on the leader.
func (l Labeler) Feature() feature.Feature {
	return feature.Feature{LeaderTasks: []feature.LeaderTask{feature.ReadyAtOnce("node-roles", l.Run)}}
}
