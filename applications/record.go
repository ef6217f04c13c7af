package applications

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
)

const (
	// Annotation names the application that has applied an object last. No other one prunes it.
	Annotation = "tripod.dev/application"

	secretType   = "tripod.dev/application"
	secretPrefix = "application-"
	// largest is what an application's manifests may have; compressed, they must fit a Secret beside the record.
	largest           = 16 << 20
	largestCompressed = 800 << 10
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

func (r Ref) String() string { return r.Kind + " " + path.Join(r.Namespace, r.Name) }

// Record is an application as the cluster has it.
type Record struct {
	Name string `json:"name"`
	// Stamp is of the manifests that are to be; "": it is being removed.
	Stamp string `json:"stamp"`
	// Holders are the peers that have told of it, by their IDs, with the Stamp that each told last.
	Holders map[string]string `json:"holders"`

	// Applied is the Stamp that the cluster has whole.
	Applied string `json:"applied,omitempty"`
	// Objects are all that may be there for it.
	Objects []Ref `json:"objects,omitempty"`
	// Problem is why the last try at the present Stamp failed.
	Problem string `json:"problem,omitempty"`

	secret    *v1.Secret
	manifests []byte // compressed
}

// Manifests are its text.
func (r Record) Manifests() ([]byte, error) {
	if r.Stamp == "" {
		return nil, nil
	}
	z, err := gzip.NewReader(bytes.NewReader(r.manifests))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(z, 4*largest))
}

// Fits says why a cluster would refuse manifests for their size.
func Fits(text []byte) error {
	_, err := compress(text)
	return err
}

func compress(text []byte) ([]byte, error) {
	if len(text) > largest {
		return nil, fmt.Errorf("it has more than %d MiB", largest>>20)
	}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, err := z.Write(text)
	if err := errors.Join(err, z.Close()); err != nil {
		return nil, err
	}
	if b.Len() > largestCompressed {
		return nil, fmt.Errorf("compressed it has %d KiB, and may have %d: divide it", b.Len()>>10, largestCompressed>>10)
	}
	return b.Bytes(), nil
}

// List reads all records, by name.
func List(ctx context.Context, from corev1.SecretsGetter) (map[string]*Record, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	secrets, err := from.Secrets(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{FieldSelector: "type=" + secretType})
	if err != nil {
		return nil, fmt.Errorf("list applications: %w: see `controld status`", err)
	}
	all := map[string]*Record{}
	for i := range secrets.Items {
		s := &secrets.Items[i]
		r := &Record{secret: s, manifests: s.Data["manifests"]}
		if json.Unmarshal(s.Data["record"], r) == nil { // else somebody else's
			r.Name = strings.TrimPrefix(s.Name, secretPrefix)
			all[r.Name] = r
		}
	}
	return all, nil
}

// save fails where somebody else has written it since it was read.
func (r *Record) save(ctx context.Context, to corev1.SecretsGetter) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	secrets, data := to.Secrets(metav1.NamespaceSystem), map[string][]byte{"record": b, "manifests": r.manifests}
	var s *v1.Secret
	switch {
	case r.secret == nil:
		s, err = secrets.Create(ctx, &v1.Secret{ObjectMeta: metav1.ObjectMeta{Name: secretPrefix + r.Name}, Type: secretType, Data: data}, metav1.CreateOptions{})
	case r.Stamp == "" && len(r.Objects) == 0:
		err = secrets.Delete(ctx, r.secret.Name, *metav1.NewRVDeletionPrecondition(r.secret.ResourceVersion))
	case bytes.Equal(b, r.secret.Data["record"]):
		return nil
	default:
		s, err = secrets.Update(ctx, &v1.Secret{ObjectMeta: r.secret.ObjectMeta, Type: secretType, Data: data}, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("write the record of application %s: %w", r.Name, err)
	}
	r.secret = s
	return nil
}
