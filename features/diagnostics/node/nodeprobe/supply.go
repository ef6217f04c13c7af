package nodeprobe

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/features/supply/relay"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

const (
	pullTimeout      = 12 * time.Second
	maxDownloadBytes = 8 << 20
)

// ImageService is the part of a CRI client that the pull probe uses.
type ImageService interface {
	ListImages(context.Context, *runtimeapi.ImageFilter) ([]*runtimeapi.Image, error)
	PullImage(context.Context, *runtimeapi.ImageSpec, *runtimeapi.AuthConfig, *runtimeapi.PodSandboxConfig) (string, error)
}

func (p *Prober) probeSupply(ctx context.Context, registries []string, images []doctor.Image) []health.Result {
	if len(images) == 0 {
		return nil // The peer reports the reason.
	}
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	fromPeer := func(peer string) health.Result {
		if err := p.downloadImage(ctx, peer, images[0]); err != nil {
			return health.CheckImagePull.Found(health.Newf(health.SupplyPullFailed, p.cfg.Node, "cannot download %s from the peer %s: %v", images[0].Repository, peer, err).WithSubject(peer))
		}
		return health.CheckImagePull.Pass("")
	}
	return health.Run(
		func() []health.Result { return health.Map(registries, fromPeer) },
		func() []health.Result { return []health.Result{p.pullWithRuntime(ctx, images)} },
	)
}

func (p *Prober) downloadImage(ctx context.Context, peer string, image doctor.Image) error {
	transport, closeConnections, err := p.cfg.Registry(peer)
	if err != nil {
		return err
	}
	defer closeConnections()
	prefix := "https://" + peers.ServerName + "/v2/" + image.Repository
	if err := download(ctx, transport, prefix+"/manifests/", digest.Digest(image.Manifest)); err != nil {
		return err
	}
	return download(ctx, transport, prefix+"/blobs/", digest.Digest(image.Blob))
}

// download verifies a manifest or a blob, and discards it.
func download(ctx context.Context, transport http.RoundTripper, urlPrefix string, want digest.Digest) error {
	if err := want.Validate(); err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, urlPrefix+want.String(), nil)
	if err != nil {
		return err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the request for %s returned %s", want, response.Status)
	}
	got, err := want.Algorithm().FromReader(io.LimitReader(response.Body, maxDownloadBytes))
	if err == nil && got != want {
		err = fmt.Errorf("the content of %s does not match its digest", want)
	}
	return err
}

// pullWithRuntime has containerd pull an image that it already has, by digest. That uses containerd's mirror settings and
// certificates, but adds no image, which could not be removed safely because a pod may begin to use it.
func (p *Prober) pullWithRuntime(ctx context.Context, images []doctor.Image) health.Result {
	present, err := p.cfg.Images.ListImages(ctx, nil)
	if err != nil {
		return health.CheckImagePull.Incomplete("cannot list containerd's images: " + err.Error())
	}
	for _, image := range images {
		reference := image.Repository + "@" + image.Manifest
		if !slices.ContainsFunc(present, func(i *runtimeapi.Image) bool { return slices.Contains(i.RepoDigests, reference) }) || hasOwnMirrors(image) {
			continue
		}
		if _, err := p.cfg.Images.PullImage(ctx, &runtimeapi.ImageSpec{Image: reference}, nil, nil); err != nil {
			return health.CheckImagePull.Found(health.Newf(health.SupplyPullFailed, p.cfg.Node, "containerd cannot pull %s: %v", reference, err).WithSubject("containerd"))
		}
		return health.CheckImagePull.Pass("")
	}
	return health.CheckImagePull.Skip("containerd has no image of the supply to pull again, so only noded's download was tested")
}

// hasOwnMirrors reports whether the operator has configured the image's registry, so that containerd bypasses the supply.
func hasOwnMirrors(image doctor.Image) bool {
	registry, _, _ := strings.Cut(image.Repository, "/")
	_, err := os.Stat(filepath.Join(filepath.Dir(filepath.Dir(relay.MirrorsFile)), registry))
	return err == nil
}
