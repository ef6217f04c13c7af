package noded

import (
	"fmt"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// dedicatedAPIClients are API clients with rate limiters of their own, so that one kind of request cannot delay another.
type dedicatedAPIClients struct {
	// heartbeat renews the Lease and reports the Node's status. Its callers pace themselves.
	heartbeat kubernetes.Interface
	// tokenReviews sends TokenReviews, which any client of the node's API port can trigger.
	tokenReviews kubernetes.Interface
	// accessReviews sends SubjectAccessReviews, which only authenticated clients can trigger.
	accessReviews kubernetes.Interface
}

func newDedicatedAPIClients(base *rest.Config) (c dedicatedAPIClients, err error) {
	for client, qps := range map[*kubernetes.Interface]float32{&c.heartbeat: -1, &c.tokenReviews: 50, &c.accessReviews: 50} {
		conf := rest.CopyConfig(base)
		conf.QPS, conf.Burst = qps, 100
		if *client, err = kubernetes.NewForConfig(conf); err != nil {
			return c, fmt.Errorf("create the API client: %w", err)
		}
	}
	return c, nil
}
