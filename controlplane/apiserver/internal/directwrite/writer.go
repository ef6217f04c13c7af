// Package directwrite renews Leases and creates Events without the API server's HTTP filters and field manager.
//
// A write passes the server's own authorizer, admission chain, validation and storage, so webhooks, policies, quotas,
// encryption and space limits apply as usual. A write that needs anything else, such as an audit event, is declined
// before it is stored, and the client sends an ordinary request.
package directwrite

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"path"
	"runtime/debug"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/endpoints/filters"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	"k8s.io/apiserver/pkg/endpoints/metrics"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/registry/rest"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	leasestorage "k8s.io/kubernetes/pkg/registry/coordination/lease/storage"
	eventstorage "k8s.io/kubernetes/pkg/registry/core/event/storage"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

// timeout is the limit of upstream's handlers for a write.
const timeout = 34 * time.Second

var (
	errDeclined = errors.New("the write needs an ordinary request")

	serializer = protobuf.NewSerializer(legacyscheme.Scheme, legacyscheme.Scheme)
	codec      = legacyscheme.Codecs.CodecForVersions(serializer, serializer,
		schema.GroupVersions{eventKind.GroupVersion(), leaseKind.GroupVersion()}, runtime.InternalGroupVersioner)
)

// Writer is safe for concurrent use.
type Writer struct {
	server  *genericapiserver.Config
	objects admission.ObjectInterfaces
	leases  rest.Updater
	events  rest.Creater
}

// New returns a Writer for the server of the built-in groups, whose configuration must be complete.
func New(server *genericapiserver.Config, storage generic.RESTOptionsGetter, eventTTL time.Duration) (*Writer, error) {
	leases, err := leasestorage.NewREST(storage)
	if err != nil {
		return nil, fmt.Errorf("open the storage of Leases: %w", err)
	}
	events, err := eventstorage.NewREST(storage, uint64(eventTTL.Seconds()))
	if err != nil {
		return nil, fmt.Errorf("open the storage of Events: %w", err)
	}
	scheme := legacyscheme.Scheme
	return &Writer{server: server, leases: leases, events: events, objects: &admission.RuntimeObjectInterfaces{
		ObjectCreater: scheme, ObjectTyper: scheme, ObjectDefaulter: scheme, ObjectConvertor: scheme, EquivalentResourceMapper: server.EquivalentResourceRegistry,
	}}, nil
}

// Write performs a write for an authenticated user, and counts it in the request metrics unless it is declined.
func (w *Writer) Write(ctx context.Context, u user.Info, userAgent string, write nodefeed.Write) nodefeed.WriteResult {
	defer func() { // As in an HTTP handler, a panic must not stop the peer. The write is then declined.
		if p := recover(); p != nil {
			utilruntime.HandleError(fmt.Errorf("panic in a direct write: %v\n%s", p, debug.Stack()))
		}
	}()
	began := time.Now()
	op, ok := w.decode(write, u, userAgent)
	if !ok {
		return nodefeed.WriteResult{}
	}
	info := op.requestInfo(write.Namespace)
	ctx = request.WithNamespace(request.WithRequestInfo(request.WithUser(ctx, u), info), write.Namespace)
	ctx, cancel := context.WithTimeout(request.WithLatencyTrackers(ctx), timeout)
	defer cancel()
	if !w.allowedWithoutAudit(ctx) {
		return nodefeed.WriteResult{}
	}
	var result nodefeed.WriteResult
	switch stored, err := op.store(ctx); {
	case errors.Is(err, errDeclined), err != nil && errors.Is(ctx.Err(), context.Canceled):
		return nodefeed.WriteResult{}
	case err != nil:
		result = Failure(err)
	default:
		result = encode(op.status, stored)
	}
	r := (&http.Request{Method: op.method, URL: &url.URL{Path: info.Path}}).WithContext(ctx)
	metrics.MonitorRequest(r, op.method, info.APIGroup, info.APIVersion, info.Resource, "", metrics.CleanScope(info),
		metrics.APIServerComponent, false, "", result.Status, len(result.Body), time.Since(began))
	return result
}

// operation is a decoded write.
type operation struct {
	method, verb string
	resource     schema.GroupVersionResource
	name         string // in the URL
	status       int    // of a success
	store        func(context.Context) (runtime.Object, error)
}

func (w *Writer) decode(write nodefeed.Write, u user.Info, userAgent string) (operation, bool) {
	switch write.Kind {
	case nodefeed.UpdateLease:
		return w.decodeRenewal(write, u)
	case nodefeed.CreateEvent:
		return w.decodeEvent(write, u, userAgent)
	}
	return operation{}, false
}

// decodeObject returns false unless the body is a named object of the given kind for the write's namespace.
func decodeObject[T metav1.Object](write nodefeed.Write, kind schema.GroupVersionKind) (T, bool) {
	decoded, actual, err := codec.Decode(write.Body, nil, nil)
	o, ok := decoded.(T)
	return o, err == nil && ok && *actual == kind && o.GetName() != "" && write.Namespace != "" &&
		rest.EnsureObjectNamespaceMatchesRequestNamespace(write.Namespace, o) == nil
}

func (o operation) requestInfo(namespace string) *request.RequestInfo {
	r, prefix := o.resource, "apis"
	if r.Group == "" {
		prefix = "api"
	}
	return &request.RequestInfo{IsResourceRequest: true, Path: path.Join("/", prefix, r.Group, r.Version, "namespaces", namespace, r.Resource, o.name),
		Verb: o.verb, APIPrefix: prefix, APIGroup: r.Group, APIVersion: r.Version, Namespace: namespace, Resource: r.Resource, Name: o.name}
}

func (w *Writer) allowedWithoutAudit(ctx context.Context) bool {
	attributes, err := filters.GetAuthorizerAttributes(ctx)
	if err != nil {
		return false
	}
	if policy := w.server.AuditPolicyRuleEvaluator; policy != nil && w.server.AuditBackend != nil && policy.EvaluatePolicyRule(attributes).Level != audit.LevelNone {
		return false
	}
	decision, _, _ := w.server.Authorization.Authorizer.Authorize(ctx, attributes) // The ordinary request reports the reason.
	return decision == authorizer.DecisionAllow
}

// mutate runs mutating admission on the object whose metadata is meta. It declines the write if the ordinary handler
// might have to repair the managed fields or remove duplicate owners.
func (w *Writer) mutate(ctx context.Context, a admission.Attributes, meta *metav1.ObjectMeta) error {
	before := meta.DeepCopy()
	if plugins, ok := w.server.AdmissionControl.(admission.MutationInterface); ok && plugins.Handles(a.GetOperation()) {
		if err := plugins.Admit(ctx, a, w.objects); err != nil {
			return err
		}
	}
	if len(meta.OwnerReferences) > 1 || !equality.Semantic.DeepEqual(meta.ManagedFields, before.ManagedFields) {
		return errDeclined
	}
	return nil
}

// Failure returns the API's response for an error.
func Failure(err error) nodefeed.WriteResult {
	status := responsewriters.ErrorToAPIStatus(err)
	result := encode(int(status.Code), status)
	if status.Details != nil {
		result.RetryAfterSeconds = uint8(min(max(status.Details.RetryAfterSeconds, 0), math.MaxUint8))
	}
	return result
}

func encode(status int, o runtime.Object) nodefeed.WriteResult {
	body, err := runtime.Encode(codec, o)
	if err != nil {
		utilruntime.HandleError(fmt.Errorf("encode the result of a direct write: %w", err))
		status = http.StatusInternalServerError
	}
	return nodefeed.WriteResult{Status: status, Date: time.Now(), Body: body}
}

func optionsType(kind string) metav1.TypeMeta {
	return metav1.TypeMeta{APIVersion: metav1.SchemeGroupVersion.String(), Kind: kind}
}
