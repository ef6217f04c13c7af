package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/security"
)

// errSecurityDenied means that nodes lack the role to read the settings, which a webhook can cause before a cluster is hardened.
var errSecurityDenied = errors.New("the peer does not serve the cluster's security settings")

// FetchSecurity fetches the cluster's security settings with a node's client.
func FetchSecurity(ctx context.Context, c rest.Interface) (r security.Record, err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	b, err := c.Get().AbsPath(security.Path).DoRaw(ctx)
	if apierrors.IsForbidden(err) {
		return r, errSecurityDenied
	}
	if err == nil {
		r, err = security.Decode(b)
	}
	if err != nil {
		return r, fmt.Errorf("fetch the cluster's security settings: %w", err)
	}
	return r, nil
}
