// Package images keeps the images of a node: it imports archives from a
// directory (the node may have no registry to reach), sees that the image a
// container needs is there, pulls where it may, and removes what nobody uses
// when the disk fills up.
package images

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/distribution/reference"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/providers"
)

var (
	// ErrNeverPull says that the image is not present and must not be pulled.
	ErrNeverPull = errors.New("ErrImageNeverPull")
	// ErrPull says that pulling failed.
	ErrPull = errors.New("ErrImagePull")
	// ErrInspect says that the runtime could not say whether it has the image.
	ErrInspect = errors.New("ImageInspectError")
	// ErrInvalidName says that the reference cannot be read.
	ErrInvalidName = errors.New("InvalidImageName")
)

// Policy returns the pull policy of an image, with the API's default if none is
// given.
func Policy(image string, given v1.PullPolicy) v1.PullPolicy {
	if given != "" {
		return given
	}
	if named, err := reference.ParseNormalizedNamed(image); err == nil {
		if tagged, ok := reference.TagNameOnly(named).(reference.Tagged); ok && tagged.Tag() == "latest" {
			return v1.PullAlways
		}
	}
	return v1.PullIfNotPresent
}

// Outcome tells what Ensure did, for the event.
type Outcome struct {
	Image   *runtimeapi.Image
	Present bool // it was there and was not pulled
	// RestoreError is set if Image is newer than a restore of the cluster, and the restored content could not be pulled.
	RestoreError error
	// IsCheckDue is set if no peer has said whether Image is newer than a restore. See Puller.AwaitTagCheck.
	IsCheckDue bool
}

// Puller sees that images are there for the pods that may use them.
type Puller struct {
	Images   internalapi.ImageManagerService
	Pulled   *PullRecords
	Imported func(id string) bool // whether an archive on this node has the image, for every pod

	RestoredDigest RestoredDigestFunc // may be nil

	// Logins is a file in Docker's form with logins for every pod; there may be none.
	Logins    string
	Providers []*providers.Provider
}

// Secrets are a pod's pull secrets.
type Secrets struct {
	Read []*v1.Secret
	// Away are those that the API could not give now.
	Away []types.NamespacedName

	// Account is the pod's ServiceAccount, for providers that want it; AccountName names it.
	Account     providers.Account
	AccountName types.NamespacedName
}

// applyPolicy is Ensure without regard to restores of the cluster.
func (p *Puller) applyPolicy(ctx context.Context, image string, policy v1.PullPolicy, secrets Secrets, sandbox *runtimeapi.PodSandboxConfig, pulling func()) (Outcome, error) {
	spec := &runtimeapi.ImageSpec{Image: image}
	st, err := p.Images.ImageStatus(ctx, spec, false)
	if err != nil {
		if strings.Contains(err.Error(), "invalid reference format") {
			return Outcome{}, fmt.Errorf("%w: image %q: %w", ErrInvalidName, image, err)
		}
		return Outcome{}, fmt.Errorf("%w: image %q: %w", ErrInspect, image, err)
	}
	// containerd reports an invalid reference as absent. It does find an image by its bare ID, which is no valid reference.
	if _, err := reference.ParseNormalizedNamed(image); err != nil && st.GetImage() == nil {
		return Outcome{}, fmt.Errorf("%w: image %q: %w", ErrInvalidName, image, err)
	}
	with, unread := credentialsForImage(secrets.Read, image)
	if st.GetImage() != nil && policy != v1.PullAlways {
		if p.Imported(st.Image.Id) || p.Pulled.allowsCachedImage(image, st.Image.Id, with, secrets.Away) {
			return Outcome{Image: st.Image, Present: true}, nil
		}
	}
	// A provider may take a minute to fail: it is asked when nothing else will do.
	nodes := sync.OnceValues(func() ([]credential, error) { return p.nodeCredentials(ctx, image, secrets) })
	if st.GetImage() != nil && policy != v1.PullAlways {
		more, failed := nodes()
		var away []types.NamespacedName
		if failed != nil {
			away = append(away, types.NamespacedName{Namespace: secrets.AccountName.Namespace, Name: serviceAccountRefName(secrets.AccountName.Name)})
		}
		if p.Pulled.allowsCachedImage(image, st.Image.Id, more, away) {
			return Outcome{Image: st.Image, Present: true}, nil
		}
	}
	if policy == v1.PullNever {
		// Also of one that is there for others: who may not use it is not told of it.
		return Outcome{}, fmt.Errorf("%w: container image %q is not present with pull policy of Never", ErrNeverPull, image)
	}
	if pulling != nil {
		pulling()
	}
	if err := p.Pulled.recordPullStart(image); err != nil {
		return Outcome{}, fmt.Errorf("%w: image %q: %w", ErrPull, image, err)
	}
	id, by, err := p.pull(ctx, spec, sandbox, func(try func(credential) bool) {
		for _, c := range with {
			if !try(c) {
				return
			}
		}
		more, failed := nodes()
		unread = errors.Join(unread, failed)
		slices.Values(more)(try)
	})
	if err != nil {
		p.Pulled.recordPullFailure(image)
		if unread != nil {
			err = fmt.Errorf("%w; %w", err, unread)
		}
		return Outcome{}, fmt.Errorf("%w: failed to pull image %q: %w", ErrPull, image, err)
	}
	st, err = p.Images.ImageStatus(ctx, spec, false)
	if st.GetImage() != nil {
		id = st.Image.Id
	}
	p.Pulled.recordPullSuccess(image, id, by)
	if err != nil || st.GetImage() == nil {
		return Outcome{}, fmt.Errorf("%w: image %q is missing after the pull: %w", ErrInspect, image, errors.Join(err))
	}
	return Outcome{Image: st.Image}, nil
}

// pull tries the credentials one after the other, and then none. It returns the
// image's ID, and whose secret opened it, nil for none.
func (p *Puller) pull(ctx context.Context, spec *runtimeapi.ImageSpec, sandbox *runtimeapi.PodSandboxConfig, with iter.Seq[credential]) (id string, by *secretRef, err error) {
	for c := range with {
		id, perr := p.Images.PullImage(ctx, spec, c.auth, sandbox)
		switch {
		case perr == nil && c.secret == secretRef{}:
			return id, nil, nil
		case perr == nil:
			return id, &c.secret, nil
		case c.provider != "":
			perr = fmt.Errorf("with %s: %w", c.provider, perr)
		default:
			perr = fmt.Errorf("with pull secret %s: %w", c.secret.Name, perr)
		}
		if err != nil {
			perr = fmt.Errorf("%w; %w", err, perr)
		}
		err = perr
	}
	id, perr := p.Images.PullImage(ctx, spec, nil, sandbox)
	switch {
	case perr == nil:
		return id, nil, nil
	case err == nil && strings.Contains(perr.Error(), "proxyconnect"):
		return "", nil, fmt.Errorf("%w; containerd cannot reach its HTTP proxy: to pull from the supply, its NO_PROXY must include the peers, which `noded status` checks", perr)
	case err == nil && strings.Contains(perr.Error(), "dial tcp"): // containerd tells of the last that it asked, and not of the peers
		return "", nil, fmt.Errorf("%w; the supply did not provide the image either: add it with `controld supply add` on a peer, or see `noded status` on this node if it is there already", perr)
	case err == nil:
		return "", nil, perr
	}
	return "", nil, err // of the credentials: that there are none says less
}
