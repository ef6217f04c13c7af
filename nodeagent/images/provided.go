package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/distribution/reference"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// accountRef is the name under which a ServiceAccount stands among the secrets that opened an image. No secret can have it.
func accountRef(name string) string { return "serviceaccount:" + name }

// provided are the credentials that the node's providers have for an image, the most specific first. Providers that
// failed are in err, beside the others.
func (p *Puller) provided(ctx context.Context, image string, secrets Secrets) (found []credential, err error) {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return nil, nil // credentials tells
	}
	matches := func(server string) bool {
		return covers(serverOf(server), reference.Domain(named), reference.Path(named))
	}
	var errs []error
	for _, provider := range p.Providers {
		if !slices.ContainsFunc(provider.Patterns(), matches) {
			continue
		}
		logins, err := provider.Ask(ctx, named.Name(), secrets.Account)
		if err != nil {
			errs = append(errs, fmt.Errorf("credential provider %s: %w", provider.Name(), err))
		}
		for server, l := range logins.ByServer {
			c := credential{auth: &runtimeapi.AuthConfig{Username: l.Username, Password: l.Password}, server: serverOf(server), provider: provider.Name()}
			if sa := logins.For; sa != nil {
				c.secret = secretRef{Namespace: sa.Namespace, Name: accountRef(sa.Name), UID: string(sa.UID), Hash: accountRef(string(sa.UID))}
			}
			if matches(server) {
				found = append(found, c)
			}
		}
	}
	slices.SortStableFunc(found, func(a, b credential) int { return cmp.Compare(b.server, a.server) })
	return found, errors.Join(errs...)
}
