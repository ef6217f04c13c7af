package peer

import (
	"context"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

const (
	probeTimeout = 10 * time.Second
	// probeNode is the name of a node that need not exist.
	probeNode = "settings-check.tripod.invalid"
)

// newProbe returns a check of two requests without which no cluster works. The API server's own requests prove nothing,
// because no authorizer can refuse them.
func newProbe(loopback *rest.Config) (func(context.Context) error, error) {
	as := func(name string, groups ...string) (*kubernetes.Clientset, error) {
		config := rest.CopyConfig(loopback)
		config.Impersonate, config.Timeout = rest.ImpersonationConfig{UserName: name, Groups: groups}, probeTimeout
		return kubernetes.NewForConfig(config)
	}
	scheduler, err := as(user.KubeScheduler)
	if err != nil {
		return nil, err
	}
	node, err := as("system:node:"+probeNode, user.NodesGroup)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		if _, err := scheduler.CoreV1().Nodes().List(ctx, metav1.ListOptions{Limit: 1}); err != nil {
			return fmt.Errorf("a request that RBAC allows has failed: %w", err)
		}
		lease := &coordinationv1.Lease{Name: probeNode}
		if _, err := node.CoordinationV1().Leases(corev1.NamespaceNodeLease).Create(ctx, lease, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}); err != nil {
			return fmt.Errorf("a node's heartbeat would fail: %w", err)
		}
		return nil
	}, nil
}
