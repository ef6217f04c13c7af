package peer

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/features/restore"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// An exemption is one renewal of the match condition by which a webhook skips a namespace during its restore.
type exemption struct {
	resource, configuration string
	// path is the JSON pointer to the condition.
	path       string
	expression string
}

// expireExemptions removes each exemption that this leader has seen unchanged for its lifetime, until ctx ends.
func expireExemptions(ctx context.Context, connect func() (kubernetes.Interface, error)) error {
	firstSeen := map[exemption]time.Time{}
	return delay.Poll(ctx, restore.ExemptionLifetime/4, func(ctx context.Context) (bool, error) {
		client, err := connect()
		if err != nil { // A peer can lead before its API serves.
			return false, nil
		}
		found, err := listExemptions(ctx, client)
		if err != nil {
			slog.Debug("cannot list the admission webhooks; retrying", "err", err)
			return false, nil
		}
		current := map[exemption]time.Time{}
		for _, e := range found {
			since, isKnown := firstSeen[e]
			if !isKnown {
				since = time.Now()
			}
			if current[e] = since; time.Since(since) < restore.ExemptionLifetime {
				continue
			}
			if err := e.remove(ctx, client); err != nil {
				slog.Warn("cannot remove the webhook exemption of a restore that has died; retrying", "name", e.configuration, "err", err)
			}
		}
		firstSeen = current
		return false, nil
	})
}

func listExemptions(ctx context.Context, client kubernetes.Interface) (found []exemption, err error) {
	add := func(resource, configuration string, webhook int, conditions []admissionv1.MatchCondition) {
		i := slices.IndexFunc(conditions, func(c admissionv1.MatchCondition) bool { return c.Name == restore.ExemptionName })
		if i >= 0 {
			path := fmt.Sprintf("/webhooks/%d/matchConditions/%d", webhook, i)
			found = append(found, exemption{resource: resource, configuration: configuration, path: path, expression: conditions[i].Expression})
		}
	}
	local := metav1.ListOptions{ResourceVersion: "0"}
	mutating, err := client.AdmissionregistrationV1().MutatingWebhookConfigurations().List(ctx, local)
	if err != nil {
		return nil, err
	}
	for _, configuration := range mutating.Items {
		for i, webhook := range configuration.Webhooks {
			add("mutatingwebhookconfigurations", configuration.Name, i, webhook.MatchConditions)
		}
	}
	validating, err := client.AdmissionregistrationV1().ValidatingWebhookConfigurations().List(ctx, local)
	if err != nil {
		return nil, err
	}
	for _, configuration := range validating.Items {
		for i, webhook := range configuration.Webhooks {
			add("validatingwebhookconfigurations", configuration.Name, i, webhook.MatchConditions)
		}
	}
	return found, nil
}

// remove fails if the exemption has been renewed meanwhile.
func (e exemption) remove(ctx context.Context, client kubernetes.Interface) error {
	patch, err := json.Marshal([]map[string]string{
		{"op": "test", "path": e.path + "/expression", "value": e.expression},
		{"op": "remove", "path": e.path},
	})
	if err != nil {
		return err
	}
	request := client.AdmissionregistrationV1().RESTClient().Patch(types.JSONPatchType)
	return request.Resource(e.resource).Name(e.configuration).Body(patch).Do(ctx).Error()
}
