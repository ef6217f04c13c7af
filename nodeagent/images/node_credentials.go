package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/distribution/reference"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/nodeagent/providers"
)

// serviceAccountRefName returns the name that represents a ServiceAccount in a pull record. It is not a valid Secret name, so the
// two cannot collide.
func serviceAccountRefName(name string) string { return "serviceaccount:" + name }

// fileCredentials returns the credentials for an image from the node's Docker configuration file. The file is read on
// every pull, so edits apply immediately.
func (p *Puller) fileCredentials(image string) ([]credential, error) {
	b, err := inputlimit.File.ReadFile(p.Logins)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	var found []credential
	if err == nil {
		found, err = credentialsForImage([]*v1.Secret{{ObjectMeta: metav1.ObjectMeta{Name: p.Logins},
			Type: v1.SecretTypeDockerConfigJson, Data: map[string][]byte{v1.DockerConfigJsonKey: b}}}, image)
	}
	for i := range found {
		found[i].secret, found[i].provider = secretRef{}, "the login in "+p.Logins
	}
	return found, err
}

// nodeCredentials returns the credentials for an image from the node's file and credential providers, most specific
// first. Failed sources are reported in err, and the other credentials are still returned.
func (p *Puller) nodeCredentials(ctx context.Context, image string, secrets Secrets) (found []credential, err error) {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return nil, nil // the function credentials reports the invalid reference
	}
	matches := func(server string) bool {
		return serverMatches(normalizeServer(server), reference.Domain(named), reference.Path(named))
	}
	found, err = p.fileCredentials(image)
	errs := []error{err}
	for _, provider := range p.Providers {
		if !slices.ContainsFunc(provider.Patterns(), matches) {
			continue
		}
		logins, err := provider.Credentials(ctx, named.Name(), secrets.Account)
		if failed := (*providers.Failure)(nil); errors.As(err, &failed) {
			p.Pulled.log.Warn("a credential provider failed", "provider", provider.Name(), "err", failed.Unwrap(), "said", failed.Said)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("credential provider %s: %w", provider.Name(), err))
		}
		for server, l := range logins.ByServer {
			c := credential{auth: &runtimeapi.AuthConfig{Username: l.Username, Password: l.Password}, server: normalizeServer(server), provider: "credential provider " + provider.Name()}
			if sa := logins.For; sa != nil {
				c.secret = secretRef{Namespace: sa.Namespace, Name: serviceAccountRefName(sa.Name), UID: string(sa.UID), Hash: serviceAccountRefName(string(sa.UID))}
			}
			if matches(server) {
				found = append(found, c)
			}
		}
	}
	slices.SortStableFunc(found, func(a, b credential) int { return cmp.Compare(b.server, a.server) })
	return found, errors.Join(errs...)
}
