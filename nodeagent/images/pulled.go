package images

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/distribution/reference"
	"k8s.io/apimachinery/pkg/types"
	internalapi "k8s.io/cri-api/pkg/apis"

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// Pulled remembers who may use the images that were pulled to this node: an image
// that one pod's secret opened is not there for every pod that knows its name. A pod
// may use it whose secret is one of those that pulled it, or holds the same
// credential; other pods pull it with what they have. Images that nobody pulled here,
// from archives or from before noded kept records, are for all, and so are those that
// came without a credential. It is what kubelet does by default.
type Pulled struct {
	path string
	log  *slog.Logger

	mu sync.Mutex
	pulledFile
	under map[string]int // pulls in progress, by the image as asked for
	turn  int            // counts the listings of Prune
}

// pulledFile is what is on disk.
type pulledFile struct {
	Images map[string]*pulledImage `json:"images"` // by the runtime's ID
	// Pulling are images whose pull began. One that is there after noded died over
	// its pull is not taken for an image that nobody pulled.
	Pulling []string `json:"pulling,omitempty"`
	// Lost says that the records could not be read, and Prune has not yet noted the images that are there.
	Lost bool `json:"lost,omitempty"`
}

type pulledImage struct {
	turn int // of Pulled, when it was pulled last
	// Repositories have their own access rules, though the image be the same.
	Repositories map[string]access `json:"repositories"`
}

// access says who may use an image by a repository's name.
type access struct {
	Everyone bool        `json:"everyone,omitempty"`
	Secrets  []secretRef `json:"secrets,omitempty"`
}

// mostSecrets is how many secrets with the same credential are remembered.
const mostSecrets = 100

// OpenPulled reads the records in the file at path, which is made when an image is
// pulled.
func OpenPulled(path string, log *slog.Logger) *Pulled {
	p := &Pulled{path: path, log: log, under: map[string]int{}}
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &p.pulledFile)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Error("record of pulled images not readable: pods pull those that are there once more, unless an archive has them", "path", path, "err", err)
		p.pulledFile = pulledFile{Lost: true}
	}
	if p.Images == nil {
		p.Images = map[string]*pulledImage{}
	}
	return p
}

// repository is an image's name without tag and digest.
func repository(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	return named.Name()
}

// allows says whether a pod with those credentials may use the image with that ID,
// which is there, by the name image. Secrets that are away count as they were when the
// image was pulled: a container starts again without the API.
func (p *Pulled) allows(image, id string, with []credential, away []types.NamespacedName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	im := p.Images[id]
	if im == nil {
		if !slices.Contains(p.Pulling, image) {
			return !p.Lost
		}
		if p.under[image] > 0 {
			return false
		}
		// It came by a pull whose end nobody saw: who may use it must show that.
		p.Images[id] = &pulledImage{turn: p.turn, Repositories: map[string]access{}}
		return false
	}
	a, ok := im.Repositories[repository(image)]
	if !ok || a.Everyone {
		return ok
	}
	for _, c := range with {
		for i, s := range a.Secrets {
			sameSecret := s.UID == c.secret.UID && s.Namespace == c.secret.Namespace && s.Name == c.secret.Name
			if s.Hash != c.secret.Hash && !sameSecret {
				continue
			}
			if s != c.secret { // a secret that was changed, or another one with the same credential
				if sameSecret {
					a.Secrets[i] = c.secret
				} else if len(a.Secrets) < mostSecrets && !slices.Contains(a.Secrets, c.secret) {
					a.Secrets = append(a.Secrets, c.secret)
				}
				im.Repositories[repository(image)] = a
				p.warn(p.save())
			}
			return true
		}
	}
	return slices.ContainsFunc(a.Secrets, func(s secretRef) bool {
		return slices.Contains(away, types.NamespacedName{Namespace: s.Namespace, Name: s.Name})
	})
}

// begin notes a pull before it begins.
func (p *Pulled) begin(image string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.under[image]++
	if slices.Contains(p.Pulling, image) {
		return nil
	}
	p.Pulling = append(p.Pulling, image)
	if err := p.save(); err != nil {
		p.done(image)
		return err
	}
	return nil
}

// failed notes that a pull ended without the image.
func (p *Pulled) failed(image string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done(image)
	p.warn(p.save())
}

// succeeded notes who may use an image that was pulled: the secret's pods, or with
// nil everyone.
func (p *Pulled) succeeded(image, id string, by *secretRef) {
	p.mu.Lock()
	defer p.mu.Unlock()
	im := p.Images[id]
	if im == nil {
		im = &pulledImage{Repositories: map[string]access{}}
		p.Images[id] = im
	}
	im.turn = p.turn
	a := im.Repositories[repository(image)]
	switch {
	case by == nil:
		a = access{Everyone: true}
	case !a.Everyone && !slices.Contains(a.Secrets, *by):
		a.Secrets = append(slices.DeleteFunc(a.Secrets, func(s secretRef) bool { return s.UID == by.UID && s.Name == by.Name && s.Namespace == by.Namespace }), *by)
	}
	im.Repositories[repository(image)] = a
	p.done(image)
	p.warn(p.save())
}

func (p *Pulled) done(image string) {
	if p.under[image]--; p.under[image] <= 0 {
		delete(p.under, image)
		p.Pulling = slices.DeleteFunc(p.Pulling, func(s string) bool { return s == image })
	}
}

// Prune forgets images that the runtime does not have any more.
func (p *Pulled) Prune(ctx context.Context, svc internalapi.ImageManagerService) error {
	p.mu.Lock()
	p.turn++ // what is pulled from now on may be missing in the list
	now := p.turn
	p.mu.Unlock()
	list, err := svc.ListImages(ctx, nil)
	if err != nil {
		return fmt.Errorf("list images: %w", err)
	}
	there := map[string]bool{}
	for _, im := range list {
		there[im.Id] = true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.Images)
	maps.DeleteFunc(p.Images, func(id string, im *pulledImage) bool { return !there[id] && im.turn < now })
	if len(p.Images) == n && !p.Lost {
		return nil
	}
	for id := range there {
		if p.Lost && p.Images[id] == nil {
			p.Images[id] = &pulledImage{Repositories: map[string]access{}}
		}
	}
	p.Lost = false
	return p.save()
}

func (p *Pulled) warn(err error) {
	if err != nil {
		p.log.Warn("record of pulled images not written, pods may have to pull again", "err", err)
	}
}

func (p *Pulled) save() error {
	b, err := json.MarshalIndent(p.pulledFile, "", " ")
	if err == nil {
		err = atomicfile.Write(p.path, bytes.NewReader(b), 0o600)
	}
	if err != nil {
		return fmt.Errorf("record of pulled images: %w", err)
	}
	return nil
}
