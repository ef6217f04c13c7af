package images

import (
	"context"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// RestoredDigestFunc returns the digest to which a restore of the cluster has returned a normalized image tag. It returns ""
// for any other tag, and if it cannot tell.
type RestoredDigestFunc func(ctx context.Context, tag string) string

// Ensure sees that an image is present as its pull policy says, which may be empty. pulling is called before a pull begins.
// Errors wrap ErrNeverPull, ErrPull, ErrInspect or ErrInvalidName.
//
// With IfNotPresent, content that a restore of the cluster has taken from its tag does not count as present. It is used
// only if the restored content cannot be pulled.
func (p *Puller) Ensure(
	ctx context.Context, image string, policy v1.PullPolicy, secrets Secrets, sandbox *runtimeapi.PodSandboxConfig, pulling func(),
) (Outcome, error) {
	policy = Policy(image, policy)
	cached, err := p.applyPolicy(ctx, image, policy, secrets, sandbox, pulling)
	if err != nil {
		return Outcome{}, err
	}
	if !cached.Present || policy != v1.PullIfNotPresent || !p.wasRolledBack(ctx, image, cached.Image) {
		return cached, nil
	}
	restored, err := p.applyPolicy(ctx, image, v1.PullAlways, secrets, sandbox, pulling)
	if err != nil {
		cached.RestoreError = err
		return cached, nil
	}
	return restored, nil
}

// wasRolledBack reports whether a restore has given a tag other content than the node has pulled. An archive on the node
// is not part of the cluster's state, so its images stay.
func (p *Puller) wasRolledBack(ctx context.Context, image string, cached *runtimeapi.Image) bool {
	tag := NameOf(image)
	if p.RestoredDigest == nil || strings.Contains(tag, "@") || p.Imported(cached.Id) {
		return false
	}
	digest := p.RestoredDigest(ctx, tag)
	return digest != "" && !slices.ContainsFunc(cached.RepoDigests, func(name string) bool { return strings.HasSuffix(name, "@"+digest) })
}
