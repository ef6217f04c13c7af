package certs

import (
	"context"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/pki"
)

const (
	// extensionAuthConfigMap holds the CAs with which aggregated API servers authenticate clients and the front proxy.
	// The API server adds CAs to it, but removes them only when they expire.
	extensionAuthConfigMap = "extension-apiserver-authentication"
	// pruneInterval is how often the ConfigMap is checked. Once is not enough, because a peer that has not yet seen a
	// retirement adds the CA again.
	pruneInterval = 5 * time.Minute
)

// PruneRetiredCAs is the leader task that keeps retired CAs out of the ConfigMap that aggregated API servers trust.
func (m *Manager) PruneRetiredCAs(ctx context.Context, ready func()) error {
	if _, err := m.API.Await(ctx); err != nil {
		return nil //nolint:nilerr // ctx has ended
	}
	ready()
	t := time.NewTicker(pruneInterval)
	defer t.Stop()
	for {
		client, err := m.API.Client()
		if err == nil {
			err = pruneRetiredCAs(ctx, client, m.PKI)
		}
		if err != nil && ctx.Err() == nil {
			m.Log.Warn("aggregated API servers may still trust retired CAs; retrying", "error", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
	}
}

func pruneRetiredCAs(ctx context.Context, client kubernetes.Interface, dir pki.Dir) error {
	configMaps := client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	cm, err := configMaps.Get(ctx, extensionAuthConfigMap, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read ConfigMap %s: %w", extensionAuthConfigMap, err)
	}
	changed := false
	for key, authority := range map[string]func() (*pki.Authority, error){"client-ca-file": dir.Authority, "requestheader-client-ca-file": dir.FrontProxyAuthority} {
		ca, err := authority()
		if err != nil {
			return err
		}
		if keep := string(ca.RemoveRetired([]byte(cm.Data[key]))); keep != cm.Data[key] {
			cm.Data[key], changed = keep, true
		}
	}
	if !changed {
		return nil
	}
	if _, err := configMaps.Update(ctx, cm, metav1.UpdateOptions{}); err != nil && !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
		return fmt.Errorf("remove retired CAs from ConfigMap %s: %w", extensionAuthConfigMap, err)
	}
	return nil
}
