package customwrites

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	extensionsserver "k8s.io/apiextensions-apiserver/pkg/apiserver"
	"k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset/fake"
	"k8s.io/apiextensions-apiserver/pkg/client/informers/externalversions"
	extensionsoptions "k8s.io/apiextensions-apiserver/pkg/cmd/server/options"
	generatedopenapi "k8s.io/apiextensions-apiserver/pkg/generated/openapi"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apiserver/pkg/admission"
	auditinternal "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit/policy"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizerfactory"
	"k8s.io/apiserver/pkg/endpoints/filters"
	"k8s.io/apiserver/pkg/endpoints/handlers"
	"k8s.io/apiserver/pkg/endpoints/openapi"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericserver "k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/server/mux"
	genericoptions "k8s.io/apiserver/pkg/server/options"
	"k8s.io/apiserver/pkg/util/webhook"
	"k8s.io/client-go/rest"
	"k8s.io/kube-openapi/pkg/builder3"
	"k8s.io/kube-openapi/pkg/util"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/localleaser"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/storage"
	"github.com/tripod-cluster/tripod/store"
)

// TestMain makes the first backend outside of any synctest bubble, because that starts a goroutine of the process.
func TestMain(m *testing.M) {
	utilruntime.ErrorHandlers = nil // They sleep, which would give the two servers different timestamps.
	if _, _, err := newBackend(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func newBackend() (*storage.Backend, *store.Store, error) {
	s := store.New(store.Options{})
	proposer := store.NewLocal(s)
	backend, err := storage.New(storage.Options{Store: s, Proposer: proposer, Leaser: localleaser.New(s, proposer)})
	return backend, s, err
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// server is upstream's handler of custom resources on a store of its own, with or without this package. It must run in
// a synctest bubble, which gives two servers the same timestamps.
type server struct {
	handler http.Handler
	paths   *mux.PathRecorderMux
	crds    *fake.Clientset
	store   *store.Store
	// observed has what admission, the conversion webhook and the audit log have got during the current request.
	observed []string
	mu       sync.Mutex // for observed, because a list converts its items concurrently
	// fastWrites counts the objects that this package has passed to admission.
	fastWrites int
	// duringAdmission, if not nil, runs once in the middle of a write.
	duringAdmission func()
}

func newServer(t *testing.T, crd *apiextensionsv1.CustomResourceDefinition, isFast bool) *server {
	backend, data, err := newBackend()
	if err != nil {
		t.Fatal(err)
	}
	s := &server{crds: fake.NewSimpleClientset(crd.DeepCopy()), store: data} //nolint:staticcheck // NewClientset has no schema for CRDs.
	options := backend.Wrap(extensionsoptions.NewCRDRESTOptionsGetter(genericoptions.EtcdOptions{EnableWatchCache: true}, nil, nil))
	if isFast {
		options = WithFastCodec(options)
	}
	openAPI := genericserver.DefaultOpenAPIV3Config(generatedopenapi.GetOpenAPIDefinitions, openapi.NewDefinitionNamer(extensionsserver.Scheme))
	models := must(builder3.BuildOpenAPIDefinitionsForResources(openAPI, util.GetCanonicalTypeName(crd)))
	informers := externalversions.NewSharedInformerFactory(s.crds, 0)
	upstream := must(extensionsserver.NewCustomResourceDefinitionHandler(nil, nil, informers.Apiextensions().V1().CustomResourceDefinitions(),
		http.NotFoundHandler(), options, s, nil, webhook.NewDefaultServiceResolver(), s.routeWebhooksHere, 1,
		authorizerfactory.NewAlwaysAllowAuthorizer(), time.Minute, time.Minute, models, 1<<20))
	paths := mux.NewPathRecorderMux("test")
	paths.HandlePrefix(pathPrefix, upstream)
	if isFast {
		if err := Install(paths); err != nil {
			t.Fatal(err)
		}
	}
	s.paths = paths
	s.handler = filters.WithAudit(filters.WithWarningRecorder(paths), s, policy.NewFakePolicyRuleEvaluator(auditinternal.LevelRequestResponse, nil), nil)
	s.handler = filters.WithAuditInit(filters.WithRequestInfo(s.handler, &request.RequestInfoFactory{APIPrefixes: sets.NewString("apis")}))

	stop := make(chan struct{})
	informers.Start(stop)
	synctest.Wait()
	t.Cleanup(func() {
		if err := s.crds.ApiextensionsV1().CustomResourceDefinitions().Delete(context.Background(), crd.Name, metav1.DeleteOptions{}); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Hour) // Upstream removes the storage a second later.
		close(stop)
		informers.Shutdown()
	})
	return s
}

func (s *server) redefine(t *testing.T, crd *apiextensionsv1.CustomResourceDefinition) {
	must(s.crds.ApiextensionsV1().CustomResourceDefinitions().Update(t.Context(), crd.DeepCopy(), metav1.UpdateOptions{}))
	synctest.Wait()
}

// call is a request. Its path starts with the version.
type call struct{ method, path, contentType, accept, body string }

// outcome is all that a request has caused.
type outcome struct {
	code                       int
	body                       string
	headers, observed, storage []string
}

// withoutUIDs masks the random UIDs, in which the two servers differ. A regular expression would take most of the test's time.
func withoutUIDs(text string) string {
	const mask = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
	masked := []byte(text)
	for i := 0; i+len(mask) <= len(text); i++ {
		if text[i+8] == '-' && text[i+13] == '-' && text[i+18] == '-' && text[i+23] == '-' {
			copy(masked[i:], mask)
		}
	}
	return string(masked)
}

func (s *server) serve(c call) *httptest.ResponseRecorder {
	ctx := request.WithUser(context.Background(), &user.DefaultInfo{Name: "tester"})
	r := httptest.NewRequestWithContext(ctx, c.method, "/apis/example.com/"+c.path, strings.NewReader(c.body))
	r.Header.Set("Content-Type", c.contentType)
	r.Header.Set("Accept", c.accept)
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, r)
	return w
}

func (s *server) run(c call) outcome {
	s.observed = nil
	w := s.serve(c)
	o := outcome{code: w.Code, body: withoutUIDs(w.Body.String()), observed: s.observed}
	o.headers = append(slices.Sorted(slices.Values(w.Header().Values("Warning"))), w.Header().Get("Content-Type"))
	for _, kv := range must(s.store.Range(&pb.RangeRequest{Key: []byte("/"), RangeEnd: []byte("0")})).Kvs {
		o.storage = append(o.storage, fmt.Sprint(kv.ModRevision, " ", withoutUIDs(string(kv.Value))))
	}
	return o
}

func (s *server) observe(what string, values ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.observed = append(s.observed, what+" "+withoutUIDs(string(must(json.Marshal(values)))))
}

// ProcessEvents implements audit.Sink. It omits the responses of failures, whose lists of errors have no fixed order.
func (s *server) ProcessEvents(events ...*auditinternal.Event) bool {
	for _, e := range events {
		var requestBody, responseBody string
		if e.RequestObject != nil {
			requestBody = string(e.RequestObject.Raw)
		}
		if e.ResponseObject != nil && e.ResponseStatus.Code < 300 {
			responseBody = string(e.ResponseObject.Raw)
		}
		s.observe("audit", e.Stage, e.Verb, e.ObjectRef, e.Annotations, requestBody, responseBody)
	}
	return true
}

func (s *server) Handles(admission.Operation) bool { return true }

// Admit does what the annotation "admit" asks for.
func (s *server) Admit(_ context.Context, a admission.Attributes, o admission.ObjectInterfaces) error {
	s.observe("admit", a.GetOperation(), a.GetSubresource(), a.GetObject(), a.GetOldObject())
	if _, ok := o.(*handlers.RequestScope).Serializer.(*serializer); ok {
		s.fastWrites++
	}
	if interfere := s.duringAdmission; interfere != nil {
		s.duringAdmission = nil
		interfere()
	}
	object, ok := a.GetObject().(*unstructured.Unstructured)
	if !ok {
		return nil
	}
	spec, _ := object.Object["spec"].(map[string]any)
	switch action := object.GetAnnotations()["admit"]; {
	case action == "mutate" && spec != nil:
		spec["unknown"], spec["ratio"] = "pruned when read", 2.0
		delete(spec, "mode")
	case action == "corrupt":
		for _, item := range managedFieldsOf(object.Object) {
			entry, _ := fieldSetOf(item)
			entry["fieldsV1"] = map[string]any{"k:{": map[string]any{}}
		}
	case action == "clear":
		object.SetManagedFields(nil)
	}
	return nil
}

func (s *server) Validate(_ context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	s.observe("validate", a.GetOperation(), a.GetSubresource(), a.GetObject(), a.GetOldObject())
	if object, ok := a.GetObject().(*unstructured.Unstructured); ok && object.GetAnnotations()["admit"] == "refuse" {
		return admission.NewForbidden(a, errors.New("refused"))
	}
	return nil
}

func (s *server) routeWebhooksHere(webhook.AuthenticationInfoResolver) webhook.AuthenticationInfoResolver {
	return &webhook.AuthenticationInfoResolverDelegator{ClientConfigForFunc: func(string) (*rest.Config, error) {
		return &rest.Config{WrapTransport: func(http.RoundTripper) http.RoundTripper { return s }}, nil
	}}
}

// RoundTrip is the conversion webhook, which needs no connection.
func (s *server) RoundTrip(r *http.Request) (*http.Response, error) {
	var review apiextensionsv1.ConversionReview
	if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
		return nil, err
	}
	review.Response = &apiextensionsv1.ConversionResponse{UID: review.Request.UID, Result: metav1.Status{Status: metav1.StatusSuccess}}
	for _, raw := range review.Request.Objects {
		object := &unstructured.Unstructured{}
		if err := object.UnmarshalJSON(raw.Raw); err != nil {
			return nil, err
		}
		s.observe("convert", object)
		object.SetAPIVersion(review.Request.DesiredAPIVersion)
		raw.Raw = must(object.MarshalJSON())
		review.Response.ConvertedObjects = append(review.Response.ConvertedObjects, raw)
	}
	body := io.NopCloser(bytes.NewReader(must(json.Marshal(review))))
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: body}, nil
}

// newCRD returns the definition of widgets, in the versions v1, v2 and the deprecated v0. edit changes the schema's text.
func newCRD(hasWebhook bool, edit *strings.Replacer) *apiextensionsv1.CustomResourceDefinition {
	var schema apiextensionsv1.JSONSchemaProps
	if err := yaml.UnmarshalStrict([]byte(edit.Replace(string(must(os.ReadFile("testdata/schema.yaml"))))), &schema); err != nil {
		panic(err)
	}
	names := apiextensionsv1.CustomResourceDefinitionNames{Plural: "widgets", Singular: "widget", Kind: "Widget", ListKind: "WidgetList"}
	crd := &apiextensionsv1.CustomResourceDefinition{
		ObjectMeta: metav1.ObjectMeta{Name: "widgets.example.com", UID: "crd"},
		Spec: apiextensionsv1.CustomResourceDefinitionSpec{
			Group: "example.com", Names: names, Scope: apiextensionsv1.NamespaceScoped,
			Conversion: &apiextensionsv1.CustomResourceConversion{Strategy: apiextensionsv1.NoneConverter},
		},
		Status: apiextensionsv1.CustomResourceDefinitionStatus{
			AcceptedNames: names,
			Conditions:    []apiextensionsv1.CustomResourceDefinitionCondition{{Type: apiextensionsv1.Established, Status: apiextensionsv1.ConditionTrue}},
		},
	}
	for _, name := range []string{"v0", "v1", "v2"} {
		crd.Spec.Versions = append(crd.Spec.Versions, apiextensionsv1.CustomResourceDefinitionVersion{
			Name: name, Served: true, Storage: name == "v1", Deprecated: name == "v0",
			Schema: &apiextensionsv1.CustomResourceValidation{OpenAPIV3Schema: &schema},
			Subresources: &apiextensionsv1.CustomResourceSubresources{
				Status: &apiextensionsv1.CustomResourceSubresourceStatus{},
				Scale:  &apiextensionsv1.CustomResourceSubresourceScale{SpecReplicasPath: ".spec.replicas", StatusReplicasPath: ".status.replicas"},
			},
		})
	}
	if hasWebhook {
		crd.Spec.Conversion = &apiextensionsv1.CustomResourceConversion{
			Strategy: apiextensionsv1.WebhookConverter,
			Webhook: &apiextensionsv1.WebhookConversion{
				ClientConfig: &apiextensionsv1.WebhookClientConfig{URL: new("https://127.0.0.1/convert")}, ConversionReviewVersions: []string{"v1"},
			},
		}
	}
	return crd
}
