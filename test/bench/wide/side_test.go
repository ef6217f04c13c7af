//go:build system

package wide

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/testseed"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	workNamespace = "work"  // for the objects of single cases
	listNamespace = "lists" // for the collections that the cases only read
	operatorName  = "operator"
	nodeCount     = 5

	inJSON     = runtime.ContentTypeJSON
	inProtobuf = runtime.ContentTypeProtobuf
)

// side is one of the control planes, with a client that authenticates as an operator does.
type side struct {
	*plane.Plane
	isBaseline bool
	seed       uint64
	config     *rest.Config
	client     *kubernetes.Clientset

	revisions atomic.Int64
	sets      int            // how many names newSet has returned
	filled    map[*kind]bool // the collections that exist in listNamespace
}

// startSides returns Tripod, followed by the baseline if there is one.
func startSides(t *testing.T) []*side {
	var baseline []*side
	if compared {
		baseline = append(baseline, newSide(t, plane.MatchedPeer(t)))
		baseline[0].isBaseline = true
	}
	return append([]*side{newSide(t, plane.Ours(t, 1))}, baseline...)
}

func newSide(t *testing.T, p *plane.Plane) *side {
	admin, ctx := p.Client(t), t.Context()
	for _, name := range []string{workNamespace, listNamespace} {
		createNamespace(t, admin, name)
	}
	accounts := admin.CoreV1().ServiceAccounts(workNamespace)
	_, err := accounts.Create(ctx, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: operatorName}}, metav1.CreateOptions{})
	must(t, err)
	_, err = admin.RbacV1().ClusterRoleBindings().Create(ctx, &rbacv1.ClusterRoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: operatorName},
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "cluster-admin"},
		Subjects:   []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: workNamespace, Name: operatorName}},
	}, metav1.CreateOptions{})
	must(t, err)
	lifetime := authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64((24 * time.Hour).Seconds()))}
	token, err := accounts.CreateToken(ctx, operatorName, &authenticationv1.TokenRequest{Spec: lifetime}, metav1.CreateOptions{})
	must(t, err)

	s := &side{Plane: p, seed: testseed.Get(t), config: rest.AnonymousClientConfig(p.Config(t)), filled: map[*kind]bool{}}
	s.config.BearerToken, s.config.UserAgent = token.Status.Token, operatorName
	s.client = s.connect(t)
	plane.Await(t, "the operator's permissions", func(ctx context.Context) error {
		_, err := s.client.CoreV1().Namespaces().Get(ctx, workNamespace, metav1.GetOptions{})
		return err
	})
	return s
}

// createNamespace returns when pods can be created in the namespace. Its labels give upstream the Pod Security level that
// is Tripod's default.
func createNamespace(t *testing.T, c *kubernetes.Clientset, name string) {
	labels := map[string]string{"pod-security.kubernetes.io/enforce": "baseline", "pod-security.kubernetes.io/warn": "baseline"}
	_, err := c.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}}, metav1.CreateOptions{})
	must(t, err)
	plane.Await(t, "the default ServiceAccount of "+name, func(ctx context.Context) error {
		_, err := c.CoreV1().ServiceAccounts(name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
}

// connect returns a client of the operator with a connection of its own.
func (s *side) connect(t *testing.T) *kubernetes.Clientset {
	config := rest.CopyConfig(s.config)
	config.Dial = new(net.Dialer).DialContext // Clients without a dialer share their transport.
	client, err := kubernetes.NewForConfig(config)
	must(t, err)
	return client
}

// installFixtures creates the nodes and the CRDs that the cases use.
func (s *side) installFixtures(t *testing.T) {
	s.Grow(t, nodeCount)
	s.installCRDs(t, []*customType{certificateType, databaseType})
	if !plane.Profiling() {
		s.checkEncryption(t)
	}
}

// checkEncryption makes sure that neither side saves the cost of encrypting Secrets.
func (s *side) checkEncryption(t *testing.T) {
	must(t, s.create(t.Context(), smallSecret, workNamespace, s.generate(smallSecret, "encrypted", "encrypted")))
	stored, err := s.Etcd(t, 0).Get(t.Context(), "/registry/secrets/"+workNamespace+"/encrypted")
	must(t, err)
	if len(stored.Kvs) != 1 || !bytes.HasPrefix(stored.Kvs[0].Value, []byte("k8s:enc:aesgcm:")) {
		t.Fatalf("%s does not encrypt Secrets with AES-GCM", s.Name)
	}
}

func (s *side) settle(t *testing.T) {
	if !smoke {
		s.Settle(t)
	}
}

func (s *side) drain(t *testing.T) {
	if !smoke {
		s.Drain(t)
	}
}

// request is an API request with what its response must have. The clients decode no response, because they share the CPUs
// with the servers.
type request struct {
	method      string // empty means GET
	path        string // with the query
	accept      string // empty means JSON
	contentType string
	body        []byte
	want        []string // texts that the response must contain
}

func (r request) build(c *kubernetes.Clientset) *rest.Request {
	built := c.RESTClient().Verb(cmp.Or(r.method, http.MethodGet)).RequestURI(r.path).SetHeader("Accept", cmp.Or(r.accept, inJSON))
	if r.body != nil {
		built.SetHeader("Content-Type", r.contentType).Body(r.body)
	}
	return built
}

// send returns the body of the response. It is an error if the request fails, or if the response has another format than
// the requested one, or lacks a wanted text.
func (s *side) send(ctx context.Context, r request) ([]byte, error) {
	var contentType string
	result := r.build(s.client).Do(ctx).ContentType(&contentType)
	if err := result.Error(); err != nil {
		return nil, fmt.Errorf("%s: %s %s: %w", s.Name, r.method, r.path, err)
	}
	body, err := result.Raw()
	if err != nil {
		return nil, err
	}
	if wanted, _, _ := strings.Cut(r.accept, ";"); !strings.HasPrefix(contentType, wanted) {
		return nil, fmt.Errorf("%s: %s %s: got the format %s, want %s", s.Name, r.method, r.path, contentType, wanted)
	}
	for _, text := range r.want {
		if !bytes.Contains(body, []byte(text)) {
			return nil, fmt.Errorf("%s: %s %s: got %.2000q, want a response with %q", s.Name, r.method, r.path, body, text)
		}
	}
	return body, nil
}

// do is send for a caller that needs no response.
func (s *side) do(ctx context.Context, r request) error {
	_, err := s.send(ctx, r)
	return err
}

// repeat returns a step that sends the same request in each operation.
func (s *side) repeat(t *testing.T, r request) step {
	return step{run: func(int, int64) error { return s.do(t.Context(), r) }}
}

// selecting returns the query for the objects with a label.
func selecting(label, value string) string {
	return "labelSelector=" + url.QueryEscape(label+"="+value)
}

// awaitDeletion waits until the object at a path is gone.
func (s *side) awaitDeletion(ctx context.Context, path string, options ...poll.Option) error {
	return poll.Wait(5*time.Minute, func() error {
		err := s.do(ctx, request{path: path})
		if apierrors.IsNotFound(err) {
			return nil
		}
		if err != nil {
			return err
		}
		return fmt.Errorf("%s: %s still exists", s.Name, path)
	}, options...)
}
