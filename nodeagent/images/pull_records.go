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

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// PullRecords records which credentials pulled each image, so that a pod cannot use a cached private image just by
// knowing its name. A pod may use the image if it has a secret that pulled it, or one with the same credential. Other
// pods must pull the image with their own credentials.
//
// All pods may use images that were pulled anonymously, imported from archives, or present before noded kept records.
// This matches the kubelet's default policy.
type PullRecords struct {
	path string
	log  *slog.Logger

	mu sync.Mutex
	pullRecordsFile
	activePullsByImage map[string]int // number of running pulls by requested reference
	pruneGeneration    int            // incremented each time Prune lists the images
	isUnsaved          bool           // the last write has failed, so Prune repeats it
}

// pullRecordsFile is the on-disk format of PullRecords.
type pullRecordsFile struct {
	Images map[string]*pulledImage `json:"images"` // keyed by image ID
	// Pulling lists the images whose pull has started. If noded crashes during a pull, this prevents the image from
	// being treated as preloaded.
	Pulling []string `json:"pulling,omitempty"`
	// Lost means that the records were unreadable and Prune has not yet recorded the existing images.
	Lost bool `json:"lost,omitempty"`
}

type pulledImage struct {
	pruneGenerationAtPull int // PullRecords.generation at the last pull
	// Repositories holds a separate access rule for each repository that the image was pulled from.
	Repositories map[string]imageAccessList `json:"repositories"`
}

// imageAccessList lists who may use an image under one repository name.
type imageAccessList struct {
	Everyone bool        `json:"everyone,omitempty"`
	Secrets  []secretRef `json:"secrets,omitempty"`
}

// maxSecretsPerCredential limits how many secrets with the same credential are recorded.
const maxSecretsPerCredential = 100

// OpenPullRecords loads the records from path. The file is created on the first pull.
func OpenPullRecords(path string, log *slog.Logger) *PullRecords {
	p := &PullRecords{path: path, log: log, activePullsByImage: map[string]int{}}
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &p.pullRecordsFile)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Error("cannot read the image pull records; pods must pull cached images again, except those imported from archives", "path", path, "err", err)
		p.pullRecordsFile = pullRecordsFile{Lost: true}
	}
	if p.Images == nil {
		p.Images = map[string]*pulledImage{}
	}
	return p
}

// imageRepository returns an image reference without its tag and digest.
func imageRepository(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	return named.Name()
}

// allowsCachedImage reports whether a pod with the given credentials may use the cached image id under the reference image.
// Secrets that are currently unavailable are assumed to be unchanged since the pull, so that containers can restart
// without the API server.
func (p *PullRecords) allowsCachedImage(image, id string, creds []credential, unavailable []types.NamespacedName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	im := p.Images[id]
	if im == nil {
		if !slices.Contains(p.Pulling, image) {
			return !p.Lost
		}
		if p.activePullsByImage[image] > 0 {
			return false
		}
		// The pull was interrupted before its result was recorded, so every pod must prove its access.
		p.Images[id] = &pulledImage{pruneGenerationAtPull: p.pruneGeneration, Repositories: map[string]imageAccessList{}}
		return false
	}
	a, ok := im.Repositories[imageRepository(image)]
	if !ok || a.Everyone {
		return ok
	}
	for _, c := range creds {
		for i, s := range a.Secrets {
			sameSecret := s.UID == c.secret.UID && s.Namespace == c.secret.Namespace && s.Name == c.secret.Name
			if s.Hash != c.secret.Hash && !sameSecret {
				continue
			}
			if s != c.secret { // a secret that was changed, or another one with the same credential
				if sameSecret {
					a.Secrets[i] = c.secret
				} else if len(a.Secrets) < maxSecretsPerCredential && !slices.Contains(a.Secrets, c.secret) {
					a.Secrets = append(a.Secrets, c.secret)
				}
				im.Repositories[imageRepository(image)] = a
				p.logSaveError(p.save())
			}
			return true
		}
	}
	return slices.ContainsFunc(a.Secrets, func(s secretRef) bool {
		return slices.Contains(unavailable, types.NamespacedName{Namespace: s.Namespace, Name: s.Name})
	})
}

// recordPullStart durably records a pull before it starts.
func (p *PullRecords) recordPullStart(image string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.activePullsByImage[image]++
	if slices.Contains(p.Pulling, image) {
		return nil
	}
	p.Pulling = append(p.Pulling, image)
	if err := p.save(); err != nil {
		p.endActivePull(image)
		return err
	}
	return nil
}

// recordPullFailure records that a pull has failed.
func (p *PullRecords) recordPullFailure(image string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endActivePull(image)
	p.logSaveError(p.save())
}

// recordPullSuccess records a successful pull and grants access to pods that have the secret, or to all pods if secret is nil.
func (p *PullRecords) recordPullSuccess(image, id string, secret *secretRef) {
	p.mu.Lock()
	defer p.mu.Unlock()
	im := p.Images[id]
	if im == nil {
		im = &pulledImage{Repositories: map[string]imageAccessList{}}
		p.Images[id] = im
	}
	im.pruneGenerationAtPull = p.pruneGeneration
	a := im.Repositories[imageRepository(image)]
	switch {
	case secret == nil:
		a = imageAccessList{Everyone: true}
	case !a.Everyone && !slices.Contains(a.Secrets, *secret):
		a.Secrets = append(slices.DeleteFunc(a.Secrets, func(s secretRef) bool {
			return s.UID == secret.UID && s.Name == secret.Name && s.Namespace == secret.Namespace
		}), *secret)
	}
	im.Repositories[imageRepository(image)] = a
	p.endActivePull(image)
	p.logSaveError(p.save())
}

func (p *PullRecords) endActivePull(image string) {
	if p.activePullsByImage[image]--; p.activePullsByImage[image] <= 0 {
		delete(p.activePullsByImage, image)
		p.Pulling = slices.DeleteFunc(p.Pulling, func(s string) bool { return s == image })
	}
}

// Prune deletes the records of images that are no longer in the runtime.
func (p *PullRecords) Prune(ctx context.Context, svc internalapi.ImageManagerService) error {
	p.mu.Lock()
	p.pruneGeneration++ // images pulled from now on may be missing from the list
	current := p.pruneGeneration
	p.mu.Unlock()
	list, err := svc.ListImages(ctx, nil)
	if err != nil {
		return fmt.Errorf("list images: %w", err)
	}
	present := map[string]bool{}
	for _, im := range list {
		present[im.Id] = true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.Images)
	maps.DeleteFunc(p.Images, func(id string, im *pulledImage) bool { return !present[id] && im.pruneGenerationAtPull < current })
	if len(p.Images) == n && !p.Lost && !p.isUnsaved {
		return nil
	}
	for id := range present {
		if p.Lost && p.Images[id] == nil {
			p.Images[id] = &pulledImage{Repositories: map[string]imageAccessList{}}
		}
	}
	p.Lost = false
	return p.save()
}

func (p *PullRecords) logSaveError(err error) {
	if err != nil {
		p.log.Warn("cannot write the image pull records; pods may have to pull again", "err", err)
	}
}

func (p *PullRecords) save() error {
	b, err := json.MarshalIndent(p.pullRecordsFile, "", " ")
	if err == nil {
		err = atomicfile.Write(p.path, bytes.NewReader(b), 0o600)
	}
	if p.isUnsaved = err != nil; p.isUnsaved {
		return fmt.Errorf("write the image pull records: %w", err)
	}
	return nil
}
