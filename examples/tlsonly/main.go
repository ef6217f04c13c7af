// Command tlsonly is the init container of the example Ingress controller. It limits each Ingress with a tls section to
// port 443 before Traefik serves it. The admission policy in ../ingress/tls-only.yaml has the same rule, but sees only the
// Ingresses that are written after the package was installed.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/tripod-cluster/tripod/examples/internal/podclient"
)

const (
	entryPointsAnnotation = "traefik.ingress.kubernetes.io/router.entrypoints"
	classAnnotation       = "kubernetes.io/ingress.class"
)

// main retries until it succeeds. A running controller keeps serving meanwhile, because its rollout waits for the new pod.
func main() {
	for {
		err := restrictAll(context.Background(), podclient.InCluster())
		if err == nil {
			return
		}
		log.Printf("%v; retrying", err)
		time.Sleep(2 * time.Second)
	}
}

type ingress struct {
	Metadata struct {
		Namespace, Name, ResourceVersion string
		Annotations                      map[string]string
	}
	Spec struct {
		IngressClassName string
		TLS              []struct{}
	}
}

func (i ingress) isServedInClear() bool {
	class := cmp.Or(i.Spec.IngressClassName, i.Metadata.Annotations[classAnnotation], "traefik")
	return len(i.Spec.TLS) > 0 && class == "traefik" && i.Metadata.Annotations[entryPointsAnnotation] == ""
}

func restrictAll(ctx context.Context, api podclient.Client) error {
	var list struct{ Items []ingress }
	if err := api.Get(ctx, "/apis/networking.k8s.io/v1/ingresses", &list); err != nil {
		return fmt.Errorf("cannot list the Ingresses: %w", err)
	}
	var errs []error
	for _, i := range list.Items {
		if !i.isServedInClear() {
			continue
		}
		m := i.Metadata
		patch := fmt.Sprintf(`{"metadata": {"resourceVersion": %q, "annotations": {%q: "websecure"}}}`, m.ResourceVersion, entryPointsAnnotation)
		if err := api.Patch(ctx, "/apis/networking.k8s.io/v1/namespaces/"+m.Namespace+"/ingresses/"+m.Name, patch); err != nil {
			errs = append(errs, fmt.Errorf("cannot limit Ingress %s/%s to port 443 (%w): give it the annotation %s=websecure", m.Namespace, m.Name, err, entryPointsAnnotation))
			continue
		}
		log.Printf("Ingress %s/%s has a tls section, and is now served only on port 443", m.Namespace, m.Name)
	}
	return errors.Join(errs...)
}
