package bootstrap

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

const (
	bootIDFile   = "/proc/sys/kernel/random/boot_id"
	leaveTimeout = 5 * time.Second
	// nodeNameConflictTimeout is how long a join is retried while the node name is in use. It is longer than the cluster takes to
	// notice that a node has stopped.
	nodeNameConflictTimeout    = 75 * time.Second
	nodeNameConflictRetryDelay = 5 * time.Second
)

// ReportStopped sets the Ready condition of this host's Node to False, with the credentials in paths. The cluster
// issues no certificate for the name of a Ready node, so the host could otherwise not join again for a minute.
func ReportStopped(ctx context.Context, paths Paths) error {
	pair, err := paths.LoadClient()
	if err != nil {
		return err
	}
	name, err := NodeName(pair)
	if err != nil {
		return err
	}
	log := slog.New(slog.DiscardHandler)
	trust, err := OpenTrust(paths, log)
	if err != nil {
		return err
	}
	set, err := peers.Open(paths.Peers())
	if err != nil {
		return err
	}
	transport := peers.NewClient(peers.ClientConfig{Set: set, Roots: trust.Roots, Certificate: func() (*tls.Certificate, error) { return pair, nil }, Logger: log})
	defer transport.CloseConnections()
	client, err := kubernetes.NewForConfig(transport.Config("noded-reset"))
	if err != nil {
		return err
	}
	now := metav1.Now()
	patch, err := json.Marshal(map[string]any{"status": map[string]any{"conditions": []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionFalse,
		Reason: "NodeReset", Message: "noded reset has stopped this node", LastHeartbeatTime: now, LastTransitionTime: now}}}})
	if err != nil {
		return err
	}
	boot, err := os.ReadFile(bootIDFile)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	node, err := client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	// A host that was cloned from a node has that node's credentials, and must not report on it.
	if err == nil && node.Status.NodeInfo.BootID == strings.TrimSpace(string(boot)) {
		_, err = client.CoreV1().Nodes().PatchStatus(ctx, name, patch)
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("report that node %s has stopped: %w", name, err)
	}
	return nil
}

// retryOnNodeNameConflict repeats a request that fails because the node name is in use, for as long as a node that has just
// stopped can still count as Ready.
func retryOnNodeNameConflict(ctx context.Context, waiting func(), ask func() ([]byte, error)) ([]byte, error) {
	began := time.Now()
	for first := true; ; first = false {
		pair, err := ask()
		if !errors.Is(err, ErrDenied) || !strings.Contains(err.Error(), "NodeNameTaken") || time.Since(began) >= nodeNameConflictTimeout {
			return pair, err
		}
		if first {
			waiting()
		}
		if !delay.Sleep(ctx, nodeNameConflictRetryDelay) {
			return nil, err
		}
	}
}
