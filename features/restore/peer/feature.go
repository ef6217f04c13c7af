// Package peer has the parts of a namespace's restore and import that need the control plane's code: the
// prediction of admission, the expiry of exemptions from webhooks, and the warning about imported namespaces that have not
// been started.
package peer

import (
	"context"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/restore"
)

// Feature warns of held namespaces, and removes the exemptions of restores that have died.
func Feature(connect func() (kubernetes.Interface, error)) feature.Feature {
	expiry := feature.ReadyAtOnce("restore-exemptions", func(ctx context.Context) error { return expireExemptions(ctx, connect) })
	return feature.Feature{LeaderTasks: []feature.LeaderTask{expiry}, Check: func(ctx context.Context, _ *peer.Status) []health.Warning {
		const subject = "the imported namespaces"
		client, err := connect()
		if err != nil {
			return []health.Warning{feature.Unchecked("", subject, err)}
		}
		names, err := UnstartedImports(ctx, client)
		if err != nil {
			return []health.Warning{feature.Unchecked("", subject, err)}
		}
		if len(names) == 0 {
			return nil
		}
		return []health.Warning{health.Newf(health.ImportHeld, "", "these imported namespaces have not been started: %s; after a restore their volumes may have newer data, so copy only into empty volumes", strings.Join(names, ", "))}
	}}
}

// UnstartedImports returns the namespaces that wait for `controld import start`.
func UnstartedImports(ctx context.Context, client kubernetes.Interface) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	list, err := client.CoreV1().Namespaces().List(ctx, metav1.ListOptions{LabelSelector: restore.UnstartedImports, ResourceVersion: "0"})
	if err != nil {
		return nil, err
	}
	for _, namespace := range list.Items {
		names = append(names, namespace.Name)
	}
	return names, nil
}
