package restore

import (
	"compress/gzip"
	"encoding/base64"
	"io"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/kube/helmrelease"
)

// inflatedRecordLimits bound the decompressed record of an import, which holds one object.
var inflatedRecordLimits = inputlimit.Limits{Bytes: 64 << 20, Depth: 1000, Values: 2_000_000, NextStep: "delete the record"}

func decodeCompressed[T any](compressed io.Reader, into *T) error {
	inflated, err := gzip.NewReader(compressed)
	if err != nil {
		return err
	}
	text, err := inflatedRecordLimits.ReadAll(inflated)
	if err != nil {
		return err
	}
	return inflatedRecordLimits.DecodeJSON(text, into)
}

func base64Field(o *object, path ...string) io.Reader {
	return base64.NewDecoder(base64.StdEncoding, strings.NewReader(text(o, path...)))
}

// checkHelmManifest warns of a release whose stored manifest has a removed API version, because Helm cannot upgrade it.
func (p *importPlanner) checkHelmManifest(s *Step) {
	name, revision := helmRevision(s.saved)
	if revision == 0 || s.saved.GetLabels()["status"] != "deployed" {
		return
	}
	var record io.Reader = strings.NewReader(text(s.saved, "data", "release"))
	if s.Kind == kindSecret {
		record = base64Field(s.saved, "data", "release")
	}
	var types []metav1.TypeMeta
	release, err := helmrelease.Decode(record)
	if err == nil {
		types, err = release.Types()
	}
	if err != nil {
		s.warn("the record of Helm release %s cannot be decoded: check it with `helm get manifest`", name)
	}
	for _, header := range types {
		if header.Kind == "" {
			continue
		}
		if kind := header.GroupVersionKind(); isKubernetesGroup(kind.Group) && !strings.HasSuffix(kind.Kind, "List") && !p.target.serves(kind) {
			s.warn("Helm release %s has a %s in the removed version %s, so `helm upgrade` would fail: upgrade it in the old cluster first", name, kind.Kind, header.APIVersion)
		}
	}
}
