package objects

import (
	"encoding/base64"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/internal/kube/relist"
)

// omitUnchanged removes the versions that the client has cached from the initial state, and returns their fingerprints.
// A watch with a selector gets none, because they would reveal objects that the client may not be allowed to see.
func (w *watcher) omitUnchanged(state []*version) (rest []*version, fingerprints []byte) {
	cached := relist.CachedRevision(w.ctx)
	if cached <= 0 || cached > w.startAfterRev || !w.bookmarkAfterState || !w.selector.Empty() || w.r.scheme == nil {
		return state, nil
	}
	omitted := 0
	rest = slices.DeleteFunc(state, func(v *version) bool {
		if v.rev > cached || omitted == relist.MaxOmitted {
			return false
		}
		fingerprint := relist.FingerprintOf(strings.TrimPrefix(v.stored.Key(), w.r.resourceKeyPrefix), v.rev)
		fingerprints = append(fingerprints, fingerprint[:]...)
		omitted++
		return true
	})
	return rest, fingerprints
}

func annotateOmitted(bookmark runtime.Object, fingerprints []byte) error {
	if len(fingerprints) == 0 {
		return nil
	}
	return meta.NewAccessor().SetAnnotations(bookmark, map[string]string{relist.Annotation: base64.StdEncoding.EncodeToString(fingerprints)})
}
