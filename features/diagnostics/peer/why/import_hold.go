package why

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/peer"
	restorepeer "github.com/tripod-cluster/tripod/features/restore/peer"
)

// explainMissingObject adds to a NotFound error that an import may hold the object. The original text stays at the end,
// where the package remote looks for it.
func explainMissingObject(ctx context.Context, client kubernetes.Interface, namespace string, err error) error {
	if !apierrors.IsNotFound(err) {
		return err
	}
	if waits, _ := importWaits(ctx, client, namespace); len(waits) == 0 { // Without the hint, the error is still true.
		return err
	}
	return fmt.Errorf("the imported workloads of namespace %s are held until you run `controld import start`: %w", namespace, err)
}

// importWaits returns a wait if a namespace was imported and has not been started.
func importWaits(ctx context.Context, client kubernetes.Interface, namespace string) ([]peer.WhyWait, error) {
	unstarted, err := restorepeer.UnstartedImports(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("list the imported namespaces: %w", err)
	}
	if !slices.Contains(unstarted, namespace) {
		return nil, nil
	}
	return []peer.WhyWait{{For: "its imported workloads to be started with `controld import start`", By: "you"}}, nil
}
