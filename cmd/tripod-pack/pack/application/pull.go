package application

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/opencontainers/image-spec/specs-go"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
	"oras.land/oras-go/v2"
	"oras.land/oras-go/v2/content"
	layout "oras.land/oras-go/v2/content/oci"
	"oras.land/oras-go/v2/registry/remote"
	"oras.land/oras-go/v2/registry/remote/auth"
	"oras.land/oras-go/v2/registry/remote/credentials"
	"oras.land/oras-go/v2/registry/remote/errcode"
	"oras.land/oras-go/v2/registry/remote/retry"

	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
)

// architectures are those that Tripod runs on.
var architectures = []string{"amd64", "arm64"}

// pullImage downloads an image into an OCI archive. It keeps the index unchanged to preserve the digest, but omits the blobs
// of other platforms.
func pullImage(ctx context.Context, o *archive.Opened, name string, archs []string) (archive.File, error) {
	if len(archs) == 0 {
		archs = architectures
	}
	from, root, err := resolveImage(ctx, name)
	if err != nil {
		return archive.File{}, err
	}
	dir, err := os.MkdirTemp(cmp.Or(os.Getenv("TMPDIR"), "/var/tmp"), "tripod-")
	if err != nil {
		return archive.File{}, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	to, err := layout.NewStorage(dir)
	if err != nil {
		return archive.File{}, err
	}
	if err := oras.CopyGraph(ctx, from, to, root, oras.CopyGraphOptions{FindSuccessors: platformFilter(archs)}); err != nil {
		return archive.File{}, err
	}
	var pulled archive.Opened
	defer pulled.Close()
	tree, err := pulled.Dir(dir)
	if err != nil {
		return archive.File{}, err
	}
	root.Annotations = map[string]string{"io.containerd.image.name": name, v1.AnnotationRefName: name}
	index, err := json.Marshal(v1.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: v1.MediaTypeImageIndex, Manifests: []v1.Descriptor{root}})
	if err != nil {
		return archive.File{}, err
	}
	tree[v1.ImageIndexFile], tree[v1.ImageLayoutFile] = archive.Bytes(index), archive.Bytes([]byte(`{"imageLayoutVersion":"1.0.0"}`))
	files := map[string]pack.File{}
	for at, f := range tree {
		files[at] = pack.File{File: f, Mode: 0o644}
	}
	tar := pack.Stream(func(w io.Writer) error { return pack.Tar(w, ".", files, apt.Epoch) })
	defer tar.Close()
	return o.Spool(tar)
}

// resolveImage looks up an image's manifest, with the credentials that `docker login` stored.
func resolveImage(ctx context.Context, name string) (*remote.Repository, v1.Descriptor, error) {
	from, err := remote.NewRepository(name)
	if err != nil {
		return nil, v1.Descriptor{}, err
	}
	logins, err := credentials.NewStoreFromDocker(credentials.StoreOptions{})
	if err != nil {
		return nil, v1.Descriptor{}, fmt.Errorf("read Docker's configuration: %w", err)
	}
	from.Client = &auth.Client{Client: retry.DefaultClient, Cache: auth.NewCache(), Credential: credentials.Credential(logins)}
	root, err := from.Resolve(ctx, from.Reference.Reference)
	if errors.Is(err, http.ErrSchemeMismatch) && isLoopbackRegistry(from.Reference.Registry) {
		from.PlainHTTP = true
		root, err = from.Resolve(ctx, from.Reference.Reference)
	}
	var answer *errcode.ErrorResponse
	if errors.Is(err, auth.ErrBasicCredentialNotFound) || errors.As(err, &answer) && slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden}, answer.StatusCode) {
		err = fmt.Errorf("%w: check its name, and run `docker login %s`", err, from.Reference.Registry)
	}
	return from, root, err
}

func isLoopbackRegistry(registry string) bool {
	host := (&url.URL{Host: registry}).Hostname()
	address, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && address.IsLoopback()
}

// platformFilter returns a successor function that follows an index only to the Linux manifests of the given
// architectures.
func platformFilter(archs []string) func(context.Context, content.Fetcher, v1.Descriptor) ([]v1.Descriptor, error) {
	return func(ctx context.Context, from content.Fetcher, d v1.Descriptor) ([]v1.Descriptor, error) {
		parts, err := content.Successors(ctx, from, d)
		if err != nil || len(parts) == 0 {
			return nil, err
		}
		parts = slices.DeleteFunc(parts, func(p v1.Descriptor) bool {
			return p.Platform != nil && (p.Platform.OS != "linux" || !slices.Contains(archs, p.Platform.Architecture))
		})
		if len(parts) == 0 {
			return nil, fmt.Errorf("the image is not built for Linux on %s", strings.Join(archs, " or "))
		}
		return parts, nil
	}
}
