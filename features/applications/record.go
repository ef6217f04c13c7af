package applications

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
)

const (
	// Annotation names the application that applied an object last. No other application prunes the object, and none
	// changes an existing object that lacks the annotation.
	Annotation = "tripod.dev/application"

	// recordFormat is the record format that this release writes. Records in format 1 have no format field.
	recordFormat = 2
	// releaseAnnotation holds the releaseState on the record's Secret. A peer that knows only format 1 drops unknown fields
	// of the record when it writes it, but keeps annotations, so no hook is repeated during a rolling upgrade.
	releaseAnnotation = "tripod.dev/release"
	// drawnKey is the key of Record.drawn in the Secret's data. 0.2.0 drops it.
	drawnKey = "generated"

	secretType   = "tripod.dev/application"
	secretPrefix = "application-"
	// maxManifestSize limits an application's manifests. When compressed, they must also fit in the record's Secret.
	maxManifestSize   = 16 << 20
	maxCompressedSize = 800 << 10
	// The rest of the Secret's 1 MiB lists the objects, during an upgrade those of two versions. An application with few
	// objects, such as a chart that consists mostly of CRDs, can therefore have larger manifests.
	fewObjects                     = 250
	maxCompressedSizeForFewObjects = 900 << 10
)

// Ref names an object.
type Ref struct {
	Group     string `json:"group,omitempty"`
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
}

func refOf(o *unstructured.Unstructured) Ref {
	return Ref{o.GroupVersionKind().Group, o.GetKind(), o.GetNamespace(), o.GetName()}
}

// withDefaultNamespace lets the objects of two manifests be compared without asking the API which kinds have a namespace.
func (r Ref) withDefaultNamespace() Ref {
	r.Namespace = cmp.Or(r.Namespace, metav1.NamespaceDefault)
	return r
}

func (r Ref) String() string { return r.Kind + " " + path.Join(r.Namespace, r.Name) }

// Record is the stored state of an application, kept in a RecordStore.
type Record struct {
	Name string `json:"name"`
	// Stamp identifies the desired manifests. It is empty while the application is being removed.
	Stamp string `json:"stamp"`
	// Holders maps the ID of each peer that has the application to the Stamp that the peer last reported.
	Holders map[string]string `json:"holders"`

	// Applied is the last Stamp that was applied completely.
	Applied string `json:"applied,omitempty"`
	// Objects lists every object of the application that may exist in the cluster.
	Objects []Ref `json:"objects,omitempty"`
	// Problem is the error of the last attempt to apply the current Stamp.
	Problem string `json:"problem,omitempty"`

	// Version is the version of the package that the manifests came from. It is empty for files that an operator wrote,
	// and for manifests that were stored in format 1.
	Version string `json:"version,omitempty"`

	format2Fields
	uids                map[Ref]types.UID // the UIDs that the objects had when they were applied
	release             releaseState
	files               fileIndex
	drawn               generatedvalues.Drawn // the site's own passwords and keys for the current package
	secret              *v1.Secret
	compressedManifests []byte // compressed; during a removal they are kept for the delete hooks
}

// format2Fields has the fields that format 2 added for the use of this package. Each may be absent.
type format2Fields struct {
	Format int `json:"format,omitempty"`
	// UIDs is the stored form of Record.uids, in the order of Record.Objects.
	UIDs []types.UID `json:"uids,omitempty"`
	// Modified is the modification time of the files that the manifests came from, in nanoseconds since 1970.
	Modified int64 `json:"modified,omitempty"`
	// Hold postpones pruning.
	Hold pruneHold `json:"hold,omitzero"`
	// Waiting says what the applier is waiting for, such as a hook.
	Waiting string `json:"waiting,omitempty"`
	// Warnings are the API server's warnings about the objects of the current or last operation.
	Warnings []string `json:"warnings,omitempty"`
	// FileWarnings name the parts of the files that were ignored when the manifests were read.
	FileWarnings []string `json:"fileWarnings,omitempty"`
	// RepeatedStamp is a Stamp whose manifests the cluster may have had before it was restored to an earlier state. Its Jobs may have run.
	RepeatedStamp string `json:"repeatedStamp,omitempty"`
	// CaughtUpWith is the time of the last restore whose lost version the application has received again. See LostChanges.
	CaughtUpWith time.Time `json:"caughtUpWith,omitzero"`
}

// pruneHold is set by a peer that has not yet stored everything in its directory: an object that left one
// application may have moved to a file that the cluster does not know yet.
type pruneHold struct {
	Peer   string `json:"peer"`
	Reason string `json:"reason"`
}

// checkFormat refuses a record that a later release wrote.
func (r *Record) checkFormat() error {
	if r.Format > recordFormat {
		return fmt.Errorf("its record has format %d, and this controld knows formats up to %d: upgrade this peer", r.Format, recordFormat)
	}
	return nil
}

// isApplied reports whether the cluster has everything that the record asks for.
func (r *Record) isApplied() bool { return r.Stamp != "" && r.Stamp == r.Applied }

// Manifests returns the uncompressed manifests, or nil while the application is being removed.
func (r Record) Manifests() ([]byte, error) {
	if r.Stamp == "" {
		return nil, nil
	}
	return decompress(r.compressedManifests, 4*maxManifestSize)
}

func decompress(compressed []byte, limit int64) ([]byte, error) {
	z, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(z, limit))
}

func (r *Record) setManifests(compressed []byte) {
	r.compressedManifests, r.Version = compressed, versionOfCompressed(compressed)
}

func versionOfCompressed(manifests []byte) string {
	header, _ := decompress(manifests, maxHeaderBytes) // The applier reports manifests that cannot be read.
	return VersionOf(header)
}

// Fits returns an error if the manifests are too large to be stored in a record.
func Fits(text []byte) error {
	_, err := compress(text)
	return err
}

func compress(text []byte) ([]byte, error) {
	if len(text) > maxManifestSize {
		return nil, fmt.Errorf("the manifests are larger than %d MiB", maxManifestSize>>20)
	}
	var b bytes.Buffer
	// At the default level, base64 text can come out a tenth larger, and an application that is installed would no longer fit.
	z, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // It fails only for an invalid level.
	_, err := z.Write(text)
	if err := errors.Join(err, z.Close()); err != nil {
		return nil, err
	}
	if b.Len() > maxCompressedSizeForFewObjects || b.Len() > maxCompressedSize && !hasFewObjects(text) {
		return nil, fmt.Errorf("the compressed manifests are %d KiB, and the limit is %d KiB, or %d KiB with at most %d objects: split the application",
			b.Len()>>10, maxCompressedSize>>10, maxCompressedSizeForFewObjects>>10, fewObjects)
	}
	return b.Bytes(), nil
}

func hasFewObjects(manifests []byte) bool {
	objects, err := AllObjects(manifests)
	distinct := map[Ref]bool{} // A chart may have several renderings of an object.
	for _, o := range objects {
		distinct[refOf(o)] = true
	}
	return err == nil && len(distinct) <= fewObjects
}

// List reads the records that are Secrets, by name. A hardened cluster has none: see ListFrom.
func List(ctx context.Context, from corev1.SecretsGetter) (map[string]*Record, error) {
	return ListFrom(ctx, SecretRecords{from})
}

// ListFrom reads all records of a store, by name.
func ListFrom(ctx context.Context, from RecordStore) (map[string]*Record, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	secrets, err := from.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("list applications: %w: see `controld status`", err)
	}
	all := map[string]*Record{}
	for i := range secrets {
		if r := decodeRecord(&secrets[i]); r != nil {
			all[r.Name] = r
		}
	}
	return all, nil
}

// decodeRecord returns nil for a Secret that is not a record, such as a copy of one under another name.
func decodeRecord(s *v1.Secret) *Record {
	r := &Record{secret: s, files: decodeFileIndex(s.Annotations), uids: map[Ref]types.UID{}}
	name, isRecord := strings.CutPrefix(s.Name, secretPrefix)
	if !isRecord || json.Unmarshal(s.Data["record"], r) != nil {
		return nil
	}
	r.Name = name
	r.setManifests(s.Data["manifests"])
	if len(r.UIDs) == len(r.Objects) {
		for i, ref := range r.Objects {
			r.uids[ref] = r.UIDs[i]
		}
	}
	if json.Unmarshal([]byte(s.Annotations[releaseAnnotation]), &r.release) != nil {
		r.release = releaseState{}
	}
	if json.Unmarshal(s.Data[drawnKey], &r.drawn) != nil {
		r.drawn = nil
	}
	// Format 1 says only that some version was applied. That is enough to make the next change an upgrade.
	if r.release.Deployed == nil && r.Applied != "" {
		r.release.Deployed = &revision{Rendering: ForUpgrade}
	}
	return r
}

// save fails if someone else has written the record since it was read. It deletes the record of a finished removal.
func (r *Record) save(ctx context.Context, to RecordStore) error {
	if err := r.checkFormat(); err != nil {
		return fmt.Errorf("application %s: %w", r.Name, err)
	}
	r.Format, r.UIDs = recordFormat, nil
	for _, ref := range r.Objects {
		r.UIDs = append(r.UIDs, r.uids[ref])
	}
	record, err := json.Marshal(r)
	if err != nil {
		return err
	}
	release, err := json.Marshal(r.release)
	if err != nil {
		return err
	}
	s := &v1.Secret{ObjectMeta: metav1.ObjectMeta{Name: secretPrefix + r.Name}, Type: secretType, Data: map[string][]byte{"record": record, "manifests": r.compressedManifests}}
	if len(r.drawn) > 0 {
		if s.Data[drawnKey], err = json.Marshal(r.drawn); err != nil {
			return err
		}
	}
	if r.secret != nil {
		s.ObjectMeta = *r.secret.ObjectMeta.DeepCopy()
	}
	metav1.SetMetaDataAnnotation(&s.ObjectMeta, releaseAnnotation, string(release))
	if r.hasFileIndex() {
		files, err := json.Marshal(r.files)
		if err != nil {
			return err
		}
		s.Annotations[filesAnnotation] = string(files)
	}
	switch {
	case r.secret == nil:
		s, err = to.Create(ctx, s)
	case r.Stamp == "" && len(r.Objects) == 0 && len(r.compressedManifests) == 0:
		if err = to.Delete(ctx, s); apierrors.IsNotFound(err) {
			return nil
		}
	case maps.EqualFunc(s.Data, r.secret.Data, bytes.Equal) && maps.Equal(s.Annotations, r.secret.Annotations):
		return nil
	default:
		s, err = to.Update(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("write the record of application %s: %w", r.Name, err)
	}
	r.secret = s
	return nil
}
