package apiserver

import (
	"bytes"
	"io"
	"net/http"

	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset/scheme"
	extensionsclient "k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset/typed/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/endpoints/filters"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/endpoints/responsewriter"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestlimits"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// ReplacePolicy reports whether a request to create a CRD may replace the stored CRD of that name.
type ReplacePolicy func(stored, created metav1.Object) bool

// preinstalledCRDs lets a client create a CRD that controld has already installed. Other clusters do not have that CRD,
// so manifests include it and expect `kubectl create` to succeed.
//
// The request is served as an update, which keeps the stored custom resources and is authorized, admitted and validated
// as any other update.
type preinstalledCRDs struct {
	policies map[string]ReplacePolicy // by the CRD's name
	config   *genericapiserver.Config
	client   extensionsclient.CustomResourceDefinitionInterface
}

func installPreinstalledCRDs(front *genericapiserver.Config, policies map[string]ReplacePolicy) error {
	client, err := extensionsclient.NewForConfig(front.LoopbackClientConfig)
	if err != nil {
		return err
	}
	p := &preinstalledCRDs{policies: policies, config: front, client: client.CustomResourceDefinitions()}
	inside(front, p.filter)
	return nil
}

func (p *preinstalledCRDs) filter(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		info, ok := request.RequestInfoFrom(r.Context())
		if ok && info.Verb == "create" && info.APIGroup == apiextensions.GroupName && info.Resource == "customresourcedefinitions" && info.Name == "" {
			if update := p.convertCreateToUpdate(r, *info); update != nil {
				next.ServeHTTP(responsewriter.WrapForHTTP1Or2(statusCreatedWriter{w}), update)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// convertCreateToUpdate returns the update that replaces a preinstalled CRD, or nil. In that case r can still be served, and its
// handler reports whatever is wrong with it.
func (p *preinstalledCRDs) convertCreateToUpdate(r *http.Request, info request.RequestInfo) *http.Request {
	body, complete := requestlimits.PeekBody(r, p.config.MaxRequestBodyBytes)
	if !complete {
		return nil
	}
	created, err := decodeCRD(body)
	if err != nil || created.GetResourceVersion() != "" {
		return nil
	}
	name := created.GetName()
	replaces := p.policies[name]
	if replaces == nil {
		return nil
	}
	stored, err := p.client.Get(r.Context(), name, metav1.GetOptions{})
	if err != nil || stored.DeletionTimestamp != nil || !replaces(stored, created) {
		return nil
	}

	info.Verb, info.Name, info.Path, info.Parts = "update", name, info.Path+"/"+name, []string{info.Resource, name}
	ctx := request.WithRequestInfo(r.Context(), &info)
	attributes, err := filters.GetAuthorizerAttributes(ctx)
	if err != nil {
		return nil
	}
	if decision, _, _ := p.config.Authorization.Authorizer.Authorize(ctx, attributes); decision != authorizer.DecisionAllow {
		return nil
	}
	// With the resource version, only one of two concurrent requests succeeds.
	created.SetResourceVersion(stored.ResourceVersion)
	created.SetUID(stored.UID)
	if body, err = created.MarshalJSON(); err != nil {
		return nil
	}
	update := r.Clone(ctx)
	update.Method, update.URL.Path = http.MethodPut, info.Path
	update.Body, update.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	update.Header.Set("Content-Type", runtime.ContentTypeJSON)
	return update
}

// decodeCRD reads JSON as it is, so that the handler still finds unknown fields, and converts protobuf and YAML.
func decodeCRD(body []byte) (*unstructured.Unstructured, error) {
	if err := inputlimit.Request.CheckYAML(body); err != nil { // The deserializer tries YAML whatever the content type is.
		return nil, err
	}
	u := &unstructured.Unstructured{}
	if u.UnmarshalJSON(body) == nil {
		return u, nil
	}
	typed, kind, err := scheme.Codecs.UniversalDeserializer().Decode(body, nil, &apiextensions.CustomResourceDefinition{})
	if err != nil {
		return nil, err
	}
	if u.Object, err = runtime.DefaultUnstructuredConverter.ToUnstructured(typed); err != nil {
		return nil, err
	}
	u.SetGroupVersionKind(*kind)
	return u, nil
}

// statusCreatedWriter gives a successful update the status of a successful create.
type statusCreatedWriter struct{ http.ResponseWriter }

func (w statusCreatedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w statusCreatedWriter) WriteHeader(status int) {
	if status == http.StatusOK {
		status = http.StatusCreated
	}
	w.ResponseWriter.WriteHeader(status)
}
