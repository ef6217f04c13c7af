package nodeipam

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/networks"
)

const (
	// kubeadmConfigMapName is the ConfigMap from which CNI add-ons read the pod network. Kubernetes has no API for it, and
	// Calico falls back to 192.168.0.0/16.
	kubeadmConfigMapName = "kubeadm-config"

	managedByLabel, managedBy = "app.kubernetes.io/managed-by", "controld"

	configMapSyncInterval, configMapRetryDelay = 5 * time.Minute, 2 * time.Second
)

// syncKubeadmConfigMapLoop keeps the pod networks in the ConfigMap until ctx ends.
func (c *controller) syncKubeadmConfigMapLoop(ctx context.Context, pods networks.Ranges) error {
	retry := configMapRetryDelay
	for {
		wait := configMapSyncInterval
		if err := c.syncKubeadmConfigMap(ctx, pods); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot publish the pod network for CNI add-ons; retrying", "configmap", kubeadmConfigMapName, "err", err)
			wait, retry = retry, min(2*retry, configMapSyncInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
	}
}

// syncKubeadmConfigMap creates or updates the ConfigMap. One without our label is the operator's, and is left alone.
func (c *controller) syncKubeadmConfigMap(ctx context.Context, pods networks.Ranges) error {
	var cidrs []string
	for _, p := range pods {
		cidrs = append(cidrs, p.String())
	}
	// Calico matches this line with a regular expression, so the value must not be quoted.
	data := map[string]string{"ClusterConfiguration": fmt.Sprintf(
		"apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nnetworking:\n  podSubnet: %s\n", strings.Join(cidrs, ","))}
	client := c.client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	have, err := client.Get(ctx, kubeadmConfigMapName, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		_, err = client.Create(ctx, &corev1.ConfigMap{Data: data, ObjectMeta: metav1.ObjectMeta{
			Name: kubeadmConfigMapName, Labels: map[string]string{managedByLabel: managedBy},
			Annotations: map[string]string{"kubernetes.io/description": "The pod network, where CNI add-ons look for it. This cluster is not managed by kubeadm."},
		}}, metav1.CreateOptions{})
	case err == nil && have.Labels[managedByLabel] == managedBy && !maps.Equal(have.Data, data):
		have.Data = data
		_, err = client.Update(ctx, have, metav1.UpdateOptions{})
	}
	return err
}
