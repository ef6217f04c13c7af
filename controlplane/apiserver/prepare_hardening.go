package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// PrepareHardening creates the API objects that a hardened server needs. Such a server exits if it cannot create them
// at startup, for example because an admission policy rejects them, so they must exist before the settings change. With
// dryRun, the objects pass through admission but are not stored.
func (s *Server) PrepareHardening(ctx context.Context, dryRun bool) error {
	config := s.LoopbackConfig()
	config.Timeout = 15 * time.Second // upstream's RBAC reconciliation takes no context
	if dryRun {
		config.Wrap(func(next http.RoundTripper) http.RoundTripper { return dryRunTransport{next} })
	}
	client, err := kubernetes.NewForConfig(config)
	if err == nil {
		err = reconcileHardened(ctx, client)
	}
	if err != nil {
		return fmt.Errorf("create the API objects that a hardened cluster needs: %w: if an admission policy or webhook rejects them, exempt the user system:apiserver from it", err)
	}
	return nil
}

// dryRunTransport turns creates and updates into server-side dry runs.
type dryRunTransport struct{ next http.RoundTripper }

func (t dryRunTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	switch r.Method {
	case http.MethodGet:
		return t.next.RoundTrip(r)
	case http.MethodDelete: // The server ignores the query of a deletion that has a body.
		return nil, fmt.Errorf("%s exists and refers to another role: delete it", r.URL.Path)
	}
	r = r.Clone(r.Context())
	query := r.URL.Query()
	query.Set("dryRun", metav1.DryRunAll)
	r.URL.RawQuery = query.Encode()
	return t.next.RoundTrip(r)
}
