package openapidocs

import (
	"cmp"
	"crypto/sha512"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"k8s.io/apiextensions-apiserver/pkg/apihelpers"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	listers "k8s.io/apiextensions-apiserver/pkg/client/listers/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/controller/openapi/builder"
	"k8s.io/apiextensions-apiserver/pkg/features"
	"k8s.io/apimachinery/pkg/labels"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/kube-openapi/pkg/spec3"
)

// crdDocuments has the OpenAPI v3 documents of the established CRDs, and builds each on first use.
//
// The index must name a document's hash before the document exists. That hash is therefore taken of the builder's inputs,
// where upstream takes it of the result. It is the same on all peers of one version.
type crdDocuments struct {
	lister listers.CustomResourceDefinitionLister
	// builderID changes whenever the same CRD could get another document.
	builderID string

	building sync.Mutex // A build takes many times the size of its schemas in memory, so only one runs at a time.

	mu     sync.Mutex
	hashed map[*apiextensionsv1.CustomResourceDefinition]hashedCRD // The cache replaces a CRD and never modifies it.
	groups map[groupVersion]*crdGroup
}

type groupVersion struct{ group, version string }

type hashedCRD struct {
	crd      *apiextensionsv1.CustomResourceDefinition // nil unless it is established
	specHash [sha512.Size]byte
}

// crdGroup is one state of the CRDs that serve a group version.
type crdGroup struct {
	handler *v3Handler
	// crds is guarded by crdDocuments.mu. It is replaced after a change of status, so that no old copy stays in memory.
	crds []hashedCRD
}

// handlers returns the current handlers by their path in the index.
func (d *crdDocuments) handlers() (map[string]*v3Handler, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.refresh(); err != nil {
		return nil, err
	}
	handlers := make(map[string]*v3Handler, len(d.groups))
	for name, group := range d.groups {
		handlers[name.path()] = group.handler
	}
	return handlers, nil
}

func (gv groupVersion) path() string { return "apis/" + gv.group + "/" + gv.version }

// refresh catches up with the cache of CRDs. The aggregator causes that every second. The caller holds mu.
func (d *crdDocuments) refresh() error {
	crds, err := d.lister.List(labels.Everything())
	if err != nil {
		return err
	}
	isNew := func(crd *apiextensionsv1.CustomResourceDefinition) bool {
		_, known := d.hashed[crd]
		return !known
	}
	if len(crds) == len(d.hashed) && !slices.ContainsFunc(crds, isNew) {
		return nil
	}
	slices.SortFunc(crds, func(a, b *apiextensionsv1.CustomResourceDefinition) int { return cmp.Compare(a.Name, b.Name) })
	hashed, members := make(map[*apiextensionsv1.CustomResourceDefinition]hashedCRD, len(crds)), map[groupVersion][]hashedCRD{}
	for _, crd := range crds {
		h, known := d.hashed[crd]
		if !known && apihelpers.IsCRDConditionTrue(crd, apiextensionsv1.Established) {
			spec, err := crd.Spec.Marshal()
			if err != nil {
				return fmt.Errorf("encode CRD %s: %w", crd.Name, err)
			}
			h = hashedCRD{crd: crd, specHash: sha512.Sum512(spec)}
		}
		hashed[crd] = h
		for _, version := range crd.Spec.Versions {
			if name := (groupVersion{crd.Spec.Group, version.Name}); version.Served && h.crd != nil {
				members[name] = append(members[name], h)
			}
		}
	}
	groups := make(map[groupVersion]*crdGroup, len(members))
	for name, crds := range members {
		group, hash := d.groups[name], d.hashOf(name, crds)
		if group == nil || group.handler.hash != hash {
			group = d.newGroup(name, hash)
		}
		group.crds, groups[name] = crds, group
	}
	d.hashed, d.groups = hashed, groups
	return nil
}

func (d *crdDocuments) hashOf(name groupVersion, crds []hashedCRD) string {
	inputs := fmt.Appendf(nil, "%q %q ", d.builderID, name.path())
	for _, crd := range crds {
		inputs = append(inputs, crd.specHash[:]...)
	}
	return fmt.Sprintf("%X", sha512.Sum512(inputs))
}

func (d *crdDocuments) newGroup(name groupVersion, hash string) *crdGroup {
	group := &crdGroup{}
	group.handler = newLazyV3Handler(v3Path+"/"+name.path(), hash, sync.OnceValues(func() (*document, error) {
		d.building.Lock()
		defer d.building.Unlock()
		d.mu.Lock()
		crds := group.crds
		d.mu.Unlock()
		content, err := buildCRDsV3(crds, name.version)
		if err != nil {
			return nil, err
		}
		return newDocument(jsonType, `"`+hash+`"`, content)
	}))
	return group
}

// buildCRDsV3 omits a CRD that cannot be built or that conflicts with another, so that it does not hide the others.
func buildCRDsV3(crds []hashedCRD, version string) ([]byte, error) {
	options := builder.Options{IncludeSelectableFields: utilfeature.DefaultFeatureGate.Enabled(features.CustomResourceFieldSelectors)}
	var merged []*spec3.OpenAPI // at most one
	for _, h := range crds {
		spec, err := builder.BuildOpenAPIV3(h.crd, version, options)
		if err == nil {
			spec, err = builder.MergeSpecsV3(append(merged, spec)...)
		}
		if err != nil {
			slog.Warn("a CRD is omitted from the OpenAPI document of its group", "crd", h.crd.Name, "version", version, "err", err)
			continue
		}
		merged = []*spec3.OpenAPI{spec}
	}
	if len(merged) == 0 {
		return nil, errors.New("no CRD of the group has a usable schema; the log has the reason")
	}
	return json.Marshal(merged[0])
}

// extensionsHandler serves the v3 index and documents of the server of CRDs.
type extensionsHandler struct {
	builtIn map[string]*v3Handler
	crds    *crdDocuments
}

func (h extensionsHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	handlers, err := h.crds.handlers()
	if err != nil {
		http.Error(w, "cannot list the OpenAPI documents: "+err.Error(), http.StatusInternalServerError)
		return
	}
	maps.Copy(handlers, h.builtIn)
	if r.URL.Path == v3Path {
		serveIndex(w, handlers)
		return
	}
	handler, found := handlers[strings.TrimPrefix(r.URL.Path, v3Path+"/")]
	if !found {
		http.NotFound(w, r)
		return
	}
	handler.ServeHTTP(w, r)
}
