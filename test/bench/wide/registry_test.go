//go:build system

package wide

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"oras.land/oras-go/v2/content"
	"oras.land/oras-go/v2/registry/remote"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// dockerRegistryConfig has the storage settings of Debian's package. Like controld, it requires a client certificate.
const dockerRegistryConfig = `version: 0.1
log: {level: warn, accesslog: {disabled: true}}
storage: {cache: {blobdescriptor: inmemory}, filesystem: {rootdirectory: %q}}
http: {addr: %q, secret: bench, tls: {certificate: %q, key: %q, clientcas: [%q]}}
`

const smallLayerBytes = 64 << 10

func registryCases() []benchCase {
	largeLayerMiB := sized(32)
	small := benchCase{subject: "Registry", rows: []string{"resolve a tag", "read a manifest", "read a 64 KiB blob"}}
	small.setUp = func(t *testing.T, s *side) []step {
		r := s.startRegistry(t, "small")
		img := r.generateImage(t, smallLayerBytes)
		must(t, r.push(t.Context(), img))
		return []step{
			r.repeat(func() error { return r.resolveTag(t.Context(), img) }),
			r.repeat(func() error { return r.readManifest(t.Context(), img) }),
			r.repeat(func() error { return r.readBlob(t.Context(), img.layer) }),
		}
	}
	large := singleStep("Registry", fmt.Sprintf("read a %d MiB blob", largeLayerMiB), func(t *testing.T, s *side) step {
		r := s.startRegistry(t, "large")
		img := r.generateImage(t, largeLayerMiB<<20)
		must(t, r.push(t.Context(), img))
		return r.repeat(func() error { return r.readBlob(t.Context(), img.layer) })
	})
	large.clients, large.operations = 1, 2
	return []benchCase{small, large, pushCase("64 KiB", smallLayerBytes, sized(10)), pushCase(fmt.Sprintf("%d MiB", largeLayerMiB), largeLayerMiB<<20, 1)}
}

// pushCase pushes a fixed number of new images in each turn, so that both registries grow equally.
func pushCase(size string, layerBytes, imagesPerTurn int) benchCase {
	c := singleStep("Registry", "push an image of "+size, func(t *testing.T, s *side) step {
		r, images := s.startRegistry(t, fmt.Sprint("pushed-", layerBytes)), make([]image, imagesPerTurn)
		return step{
			server: r.server,
			prepare: func() {
				for i := range images {
					images[i] = r.generateImage(t, layerBytes)
				}
			},
			run: func(_ int, n int64) error { return r.push(t.Context(), images[n-1]) },
			verify: func(int) {
				for _, img := range images {
					must(t, r.readManifest(t.Context(), img))
					must(t, r.readBlob(t.Context(), img.config))
					must(t, r.readBlob(t.Context(), img.layer))
				}
			},
		}
	})
	c.clients, c.operations = 1, imagesPerTurn
	return c
}

// imageRepository is a client of one repository in a side's registry.
type imageRepository struct {
	client *remote.Repository
	server *plane.Process
	random generator
	images int // how many generateImage has returned
}

// startRegistry returns a repository in controld's registry, or in a new docker-registry for the baseline.
func (s *side) startRegistry(t *testing.T, repository string) *imageRepository {
	server, address := s.API(0), strings.TrimPrefix(s.URL(), "https://")
	if s.isBaseline {
		dir, serving := t.TempDir(), s.PKI().APIServer()
		address = net.JoinHostPort(s.Address(), "5000")
		config := filepath.Join(dir, "config.yml")
		must(t, os.WriteFile(config, fmt.Appendf(nil, dockerRegistryConfig, dir, address, serving.Cert, serving.Key, s.PKI().CACert()), 0o600))
		server = s.StartServer(t, plane.DockerRegistry.Path(t), "serve", config)
	}
	registry, err := remote.NewRegistry(address)
	must(t, err)
	registry.Client = s.HTTP(t)
	server.Await(t, "the registry", registry.Ping)
	client, err := remote.NewRepository(address + "/bench/" + repository)
	must(t, err)
	client.Client = registry.Client
	return &imageRepository{client: client, server: server, random: newGenerator(s.seed, repository)}
}

func (r *imageRepository) repeat(operation func() error) step {
	return step{server: r.server, run: func(int, int64) error { return operation() }}
}

type blob struct {
	descriptor ocispec.Descriptor
	data       []byte
}

func newBlob(mediaType string, data []byte) blob {
	return blob{content.NewDescriptorFromBytes(mediaType, data), data}
}

type image struct {
	tag                     string
	manifest, config, layer blob
}

// generateImage returns an image with a new tag and one layer of random bytes.
func (r *imageRepository) generateImage(t *testing.T, layerBytes int) image {
	r.images++
	layer := make([]byte, 0, layerBytes)
	for len(layer) < layerBytes {
		layer = binary.LittleEndian.AppendUint64(layer, r.random.Uint64())
	}
	img := image{tag: fmt.Sprint("v", r.images), layer: newBlob(ocispec.MediaTypeImageLayer, layer)}
	config := ocispec.Image{Platform: ocispec.Platform{OS: "linux", Architecture: "amd64"}, RootFS: ocispec.RootFS{Type: "layers"}}
	config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, img.layer.descriptor.Digest)
	encoded, err := json.Marshal(config)
	must(t, err)
	img.config = newBlob(ocispec.MediaTypeImageConfig, encoded)
	encoded, err = json.Marshal(ocispec.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageManifest,
		Config: img.config.descriptor, Layers: []ocispec.Descriptor{img.layer.descriptor},
	})
	must(t, err)
	img.manifest = newBlob(ocispec.MediaTypeImageManifest, encoded)
	return img
}

func (r *imageRepository) push(ctx context.Context, img image) error {
	for _, b := range []blob{img.layer, img.config} {
		if err := r.client.Push(ctx, b.descriptor, bytes.NewReader(b.data)); err != nil {
			return err
		}
	}
	return r.client.PushReference(ctx, img.manifest.descriptor, bytes.NewReader(img.manifest.data), img.tag)
}

// resolveTag sends the HEAD request with which containerd begins a pull.
func (r *imageRepository) resolveTag(ctx context.Context, img image) error {
	got, err := r.client.Resolve(ctx, img.tag)
	if err != nil {
		return err
	}
	if !content.Equal(got, img.manifest.descriptor) {
		return fmt.Errorf("tag %s of %s: got %v, want %v", img.tag, r.client.Reference, got, img.manifest.descriptor)
	}
	return nil
}

// readManifest reads a manifest by its tag, and verifies its size and digest.
func (r *imageRepository) readManifest(ctx context.Context, img image) error {
	_, body, err := r.client.FetchReference(ctx, img.tag)
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = content.ReadAll(body, img.manifest.descriptor)
	return err
}

// readBlob reads a blob, and verifies its size and digest.
func (r *imageRepository) readBlob(ctx context.Context, b blob) error {
	_, err := content.FetchAll(ctx, r.client, b.descriptor)
	return err
}
