package customwrites

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/endpoints/handlers"
	"k8s.io/apiserver/pkg/registry/generic/registry"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/unexported"
)

// newScaleHandler returns the handler of one write to the scale subresource. Its patch, field manager and admission work on
// a small Scale, so only the validation of the whole object is worth a shortcut.
func (r *route) newScaleHandler(_ *http.Request, verb string) (http.HandlerFunc, error) {
	w := newWrite(r)
	w.UpdateStrategy = scaleStrategy{updateStrategy{r.store.UpdateStrategy, w}}
	var reader unexported.Reader
	scale := new(*r.scale)
	store := unexported.Field[**registry.Store](&reader, scale, "store")
	if reader.Err != nil {
		return nil, reader.Err
	}
	*store = &w.Store
	if verb == "update" {
		return handlers.UpdateResource(scale, &r.scope, r.admission), nil
	}
	return handlers.PatchResource(scale, &r.scope, r.admission, patchTypes()), nil
}

// scaleStrategy hides the managed fields between its first and its last step, because upstream's scale calls the registry
// directly and bypasses write.Update.
type scaleStrategy struct{ updateStrategy }

func (s scaleStrategy) PrepareForUpdate(ctx context.Context, object, old runtime.Object) {
	s.write.live = old
	s.write.hidden.hide(object)
	s.write.hidden.hide(old)
	s.updateStrategy.PrepareForUpdate(ctx, object, old)
}

func (s scaleStrategy) Canonicalize(object runtime.Object) {
	s.write.hidden.restore(object, s.write.live)
	s.updateStrategy.Canonicalize(object)
}
