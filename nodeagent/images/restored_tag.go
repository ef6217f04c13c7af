package images

import (
	"context"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// firstTagCheckTimeout is the longest that an outage of the control plane delays Ensure.
	firstTagCheckTimeout = 2 * time.Second
	// tagCheckTimeout is long enough for a busy peer, and is also the longest pause between two checks.
	tagCheckTimeout = 30 * time.Second
)

// RestoredDigestFunc returns the digest to which a restore of the cluster has returned a normalized image tag, or "" for any
// other tag. It returns an error if it cannot tell.
type RestoredDigestFunc func(ctx context.Context, tag string) (string, error)

// Ensure sees that an image is present as its pull policy says, which may be empty. pulling is called before a pull begins.
// Errors wrap ErrNeverPull, ErrPull, ErrInspect or ErrInvalidName.
//
// With IfNotPresent, content that a restore of the cluster has taken from its tag does not count as present. It is used
// only if the restored content cannot be pulled, or if no peer answers, which sets Outcome.IsCheckDue.
func (p *Puller) Ensure(
	ctx context.Context, image string, policy v1.PullPolicy, secrets Secrets, sandbox *runtimeapi.PodSandboxConfig, pulling func(),
) (Outcome, error) {
	policy = Policy(image, policy)
	cached, err := p.applyPolicy(ctx, image, policy, secrets, sandbox, pulling)
	if err != nil {
		return Outcome{}, err
	}
	// An archive on the node is not part of the cluster's state, so its images stay.
	if !cached.Present || policy != v1.PullIfNotPresent || p.RestoredDigest == nil || strings.Contains(image, "@") || p.Imported(cached.Image.Id) {
		return cached, nil
	}
	isRolledBack, err := p.wasRolledBack(ctx, image, cached.Image, firstTagCheckTimeout)
	if err != nil || !isRolledBack {
		cached.IsCheckDue = err != nil
		return cached, nil
	}
	return p.PullRestored(ctx, image, cached, secrets, sandbox, pulling), nil
}

// AwaitTagCheck asks until a peer says whether a restore has given a tag other content than cached. It returns an error only
// if ctx ends first.
func (p *Puller) AwaitTagCheck(ctx context.Context, image string, cached *runtimeapi.Image) (isRolledBack bool, err error) {
	for pause := time.Second; ; pause = min(2*pause, tagCheckTimeout) {
		isRolledBack, err := p.wasRolledBack(ctx, image, cached, tagCheckTimeout)
		if err == nil {
			return isRolledBack, nil
		}
		if !delay.Sleep(ctx, pause) {
			return false, ctx.Err()
		}
	}
}

// PullRestored replaces the content of a tag that was rolled back. If the pull fails, it returns cached with a RestoreError.
func (p *Puller) PullRestored(
	ctx context.Context, image string, cached Outcome, secrets Secrets, sandbox *runtimeapi.PodSandboxConfig, pulling func(),
) Outcome {
	restored, err := p.applyPolicy(ctx, image, v1.PullAlways, secrets, sandbox, pulling)
	if err != nil {
		cached.RestoreError = err
		return cached
	}
	return restored
}

func (p *Puller) wasRolledBack(ctx context.Context, image string, cached *runtimeapi.Image, timeout time.Duration) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	digest, err := p.RestoredDigest(ctx, NameOf(image))
	if err != nil {
		return false, err
	}
	isCached := slices.ContainsFunc(cached.RepoDigests, func(name string) bool { return strings.HasSuffix(name, "@"+digest) })
	return digest != "" && !isCached, nil
}
