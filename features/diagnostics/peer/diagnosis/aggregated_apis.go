package diagnosis

import (
	"context"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"

	"github.com/tripod-cluster/tripod/api/health"
)

const discoveryTimeout = 5 * time.Second

// checkAggregatedAPIs requests the discovery document of each aggregated API through this peer's proxy.
func (a *API) checkAggregatedAPIs(ctx context.Context) []health.Result {
	check := health.CheckAggregatedAPIs
	apis, err := list[apiregistrationv1.APIService](ctx, a, "/apis/apiregistration.k8s.io/v1/apiservices")
	if err != nil {
		return []health.Result{check.Incomplete("cannot list the APIServices: " + err.Error())}
	}
	if apis = slices.DeleteFunc(apis, func(api apiregistrationv1.APIService) bool { return api.Spec.Service == nil }); len(apis) == 0 {
		return []health.Result{check.Skip("the cluster has none")}
	}
	return health.Map(apis, func(api apiregistrationv1.APIService) health.Result {
		ctx, cancel := context.WithTimeout(ctx, discoveryTimeout)
		defer cancel()
		_, err := a.Client.CoreV1().RESTClient().Get().AbsPath("/apis", api.Spec.Group, api.Spec.Version).MaxRetries(0).DoRaw(ctx)
		if err == nil || apierrors.IsForbidden(err) { // A server with its own authorization has still responded.
			return check.Pass("")
		}
		cause := err.Error()
		for _, condition := range api.Status.Conditions {
			if condition.Type == apiregistrationv1.Available && condition.Status == apiregistrationv1.ConditionFalse {
				cause = condition.Message
			}
		}
		return check.Found(health.Newf(health.AggregatedAPIFailing, "", "the peer %s cannot reach the API %s, which also blocks the deletion of namespaces: %s", a.Peer, api.Name, health.Truncate(cause, maxTextBytes)).
			WithSubject(api.Name).
			WithNextStep(fmt.Sprintf("Repair the pods of the Service %s/%s. If its application was removed, run `kubectl delete apiservice %s`.", api.Spec.Service.Namespace, api.Spec.Service.Name, api.Name)))
	})
}
