package images

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const importPollInterval = 250 * time.Millisecond

// Await blocks while the runtime lacks an image and archives are being imported, or until ctx ends. It reports whether
// an archive has brought the image.
func (im *Importer) Await(ctx context.Context, image string) bool {
	for {
		// This is read first, so that an import that ends in between is not missed.
		importing := im.importing.Load() || im.unsettled.Load()
		st, err := im.Images.ImageStatus(ctx, &runtimeapi.ImageSpec{Image: image}, false)
		if err != nil || st.GetImage() == nil && !importing {
			return false
		}
		if st.GetImage() != nil {
			return im.Holds(st.Image.Id)
		}
		if !delay.Sleep(ctx, importPollInterval) {
			return false
		}
	}
}

// Problems describes each archive that was refused and is still there unchanged.
func (im *Importer) Problems() []string {
	im.mu.Lock()
	state := maps.Clone(im.state)
	im.mu.Unlock()
	var out []string
	for _, path := range slices.Sorted(maps.Keys(state)) {
		r := state[path]
		if r.Error == "" {
			continue
		}
		if fi, err := os.Stat(path); err == nil && fi.Size() == r.Size && fi.ModTime().Equal(r.MTime) {
			out = append(out, fmt.Sprintf("image archive %s was not imported; replace or remove it: %s", path, r.Error))
		}
	}
	return out
}
