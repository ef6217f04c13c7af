package writeroutes

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/diff"
	"k8s.io/apimachinery/pkg/util/managedfields"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/apiserver/pkg/admission"
	auditinternal "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/endpoints/handlers"
	"k8s.io/apiserver/pkg/endpoints/openapi"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/warning"
	"k8s.io/kube-openapi/pkg/builder3"
	"k8s.io/kube-openapi/pkg/util"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	_ "k8s.io/kubernetes/pkg/controlplane" // It registers all built-in kinds.
	generated "k8s.io/kubernetes/pkg/generated/openapi"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

var seeds = flag.Uint64("seeds", 1, "the number of generated objects of each kind")

const objectName, objectUID = "a", "uid"

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func encodeForStorage(o runtime.Object, kind schema.GroupVersionKind) []byte {
	info, _ := runtime.SerializerInfoForMediaType(legacyscheme.Codecs.SupportedMediaTypes(), runtime.ContentTypeProtobuf)
	return must(runtime.Encode(legacyscheme.Codecs.EncoderForVersion(info.Serializer, kind.GroupVersion()), o))
}

func decodeStored(stored []byte) object {
	return must(runtime.Decode(legacyscheme.Codecs.UniversalDecoder(), stored)).(object)
}

// outcome is all that a request shows to its client, to admission, to the storage and to the audit log.
type outcome struct {
	Code                                        int
	Response, Audited                           string
	Warnings                                    []string
	AdmittedOld, AdmittedNew, LiveAfter, Stored []byte
}

func (o *outcome) AddWarning(_, text string) {
	if !slices.Contains(o.Warnings, text) {
		o.Warnings = append(o.Warnings, text)
	}
}

func (o *outcome) ProcessEvents(events ...*auditinternal.Event) bool {
	if body := events[0].RequestObject; body != nil {
		o.Audited = string(body.Raw)
	}
	return true
}

// testRegistry has one object, and accepts every write. It is also the admission chain.
type testRegistry struct {
	rest.Getter
	rest.TableConvertor
	*admission.Handler
	kind        schema.GroupVersionKind
	subresource string

	stored []byte
	// breaksEntries makes admission write invalid managed fields, and tooLarge makes the storage refuse an object with any.
	breaksEntries, tooLarge bool
	outcome                 *outcome
	usedShortcut            bool
}

func (r *testRegistry) New() runtime.Object {
	return must(legacyscheme.Scheme.New(r.kind.GroupKind().WithVersion(runtime.APIVersionInternal)))
}

func (r *testRegistry) GetResetFields() map[fieldpath.APIVersion]*fieldpath.Set {
	ignored := map[string]string{"": "status", "status": "spec"}[r.subresource]
	return map[fieldpath.APIVersion]*fieldpath.Set{fieldpath.APIVersion(r.kind.GroupVersion().String()): fieldpath.NewSet(fieldpath.MakePathOrDie(ignored))}
}

func (r *testRegistry) Create(_ context.Context, o runtime.Object, _ rest.ValidateObjectFunc, _ *metav1.CreateOptions) (runtime.Object, error) {
	if r.tooLarge && o.(object).GetManagedFields() != nil {
		return nil, rpctypes.ErrRequestTooLarge
	}
	o.(object).SetUID(objectUID)
	r.outcome.Stored = encodeForStorage(o, r.kind)
	return decodeStored(r.outcome.Stored), nil
}

func (r *testRegistry) Update(
	ctx context.Context, _ string, info rest.UpdatedObjectInfo, _ rest.ValidateObjectFunc, _ rest.ValidateObjectUpdateFunc, _ bool, _ *metav1.UpdateOptions,
) (runtime.Object, bool, error) {
	live := decodeStored(r.stored)
	updated, err := info.UpdatedObject(ctx, live)
	r.outcome.LiveAfter = encodeForStorage(live, r.kind)
	if err != nil {
		return nil, false, err
	}
	updated, err = r.Create(ctx, updated, nil, nil)
	return updated, false, err
}

func (r *testRegistry) Admit(_ context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	_, r.usedShortcut = a.(attributes)
	r.outcome.AdmittedNew = encodeForStorage(a.GetObject(), r.kind)
	if a.GetOldObject() != nil {
		r.outcome.AdmittedOld = encodeForStorage(a.GetOldObject(), r.kind)
	}
	if r.breaksEntries {
		a.GetObject().(object).SetManagedFields([]metav1.ManagedFieldsEntry{{Manager: "invalid"}})
	}
	return nil
}

func (r *testRegistry) newScope(converter managedfields.TypeConverter) *handlers.RequestScope {
	scheme, hub := legacyscheme.Scheme, schema.GroupVersion{Group: r.kind.Group, Version: runtime.APIVersionInternal}
	unsafeConvertor, resetFields := runtime.UnsafeObjectConvertor(scheme), fieldpath.NewExcludeFilterSetMap(r.GetResetFields())
	return &handlers.RequestScope{
		Namer: handlers.ContextBasedNaming{Namer: meta.NewAccessor()}, Serializer: legacyscheme.Codecs, TableConvertor: r,
		Creater: scheme, Convertor: scheme, Defaulter: scheme, Typer: scheme, UnsafeConvertor: unsafeConvertor,
		FieldManager: must(managedfields.NewDefaultFieldManager(converter, unsafeConvertor, scheme, scheme, r.kind, hub, r.subresource, resetFields)),
		Resource:     r.kind.GroupVersion().WithResource("tests"), Subresource: r.subresource, Kind: r.kind,
		MetaGroupVersion: metav1.SchemeGroupVersion, HubGroupVersion: hub, MaxRequestBodyBytes: 3 << 20,
	}
}

func (r *testRegistry) serve(handler http.HandlerFunc, sent testRequest, auditLevel auditinternal.Level) outcome {
	r.outcome, r.usedShortcut = &outcome{}, false
	ctx := request.WithRequestInfo(context.Background(), &request.RequestInfo{IsResourceRequest: true, Namespace: objectName, Name: objectName})
	ctx = audit.WithAuditContext(warning.WithWarningRecorder(ctx, r.outcome))
	check(audit.AuditContextFrom(ctx).Init(audit.RequestAuditConfig{Level: auditLevel}, r.outcome))
	req := httptest.NewRequestWithContext(ctx, sent.method, "/?"+sent.query, bytes.NewReader(sent.body))
	req.Header.Set("Content-Type", sent.contentType)
	req.Header.Set("User-Agent", sent.userAgent)
	response := httptest.NewRecorder()
	handler(response, req)
	r.outcome.Code, r.outcome.Response = response.Code, response.Body.String()
	audit.AuditContextFrom(ctx).ProcessEventStage(ctx, auditinternal.StageResponseComplete)
	slices.Sort(r.outcome.Warnings)
	return *r.outcome
}

// storedKinds returns the kinds of the stable API versions that have a list.
func storedKinds() (kinds []schema.GroupVersionKind) {
	scheme, stable := legacyscheme.Scheme, regexp.MustCompile(`^v\d+$`)
	for kind, goType := range scheme.AllKnownTypes() {
		_, isObject := reflect.New(goType).Interface().(object)
		if isObject && stable.MatchString(kind.Version) && scheme.Recognizes(kind.GroupVersion().WithKind(kind.Kind+"List")) {
			kinds = append(kinds, kind)
		}
	}
	slices.SortFunc(kinds, func(a, b schema.GroupVersionKind) int { return strings.Compare(a.String(), b.String()) })
	return kinds
}

func newUpstreamConverter(kinds []schema.GroupVersionKind) managedfields.TypeConverter {
	var names []string
	for _, kind := range kinds {
		names = append(names, util.GetCanonicalTypeName(must(legacyscheme.Scheme.New(kind))))
	}
	config := server.DefaultOpenAPIV3Config(generated.GetOpenAPIDefinitions, openapi.NewDefinitionNamer(legacyscheme.Scheme))
	return must(managedfields.NewTypeConverter(must(builder3.BuildOpenAPIDefinitionsForResources(config, names...)), false))
}

// endpoint has upstream's handlers and ours for the same registry.
type endpoint struct {
	registry *testRegistry
	scope    *handlers.RequestScope
	ours     *resource
}

func newEndpoint(kind schema.GroupVersionKind, subresource string, converter managedfields.TypeConverter) endpoint {
	registry := &testRegistry{Handler: admission.NewHandler(admission.Create, admission.Update), kind: kind, subresource: subresource}
	scope := registry.newScope(converter)
	return endpoint{registry, scope, must(newResource(*scope, admission.NewChainHandler(registry)))}
}

func (e endpoint) handlersOf(sent testRequest) (ours, upstream http.HandlerFunc) {
	switch sent.method {
	case http.MethodPost:
		return e.ours.post, handlers.CreateResource(e.registry, e.scope, e.registry)
	case http.MethodPut:
		return e.ours.put, handlers.UpdateResource(e.registry, e.scope, e.registry)
	}
	return e.ours.patch, handlers.PatchResource(e.registry, e.scope, e.registry, []string{sent.contentType})
}

// compare returns the common outcome of a request.
func (e endpoint) compare(t *testing.T, g generator, stored []byte, sent testRequest) outcome {
	t.Helper()
	e.registry.stored, e.registry.breaksEntries, e.registry.tooLarge = stored, g.oneIn(20), stored != nil && g.oneIn(80)
	auditLevel := auditinternal.LevelMetadata
	if g.oneIn(10) {
		auditLevel = auditinternal.LevelRequest
	}
	ours, upstream := e.handlersOf(sent)
	want := e.registry.serve(upstream, sent, auditLevel)
	got := e.registry.serve(ours, sent, auditLevel)
	if got.Code >= http.StatusBadRequest && want.Code >= http.StatusBadRequest {
		// Upstream finds errors in the random order of a map. A strategic merge stops at the first, and the others list all.
		got.Response, want.Response = sortBytes(got.Response), sortBytes(want.Response)
		if sent.contentType == string(types.StrategicMergePatchType) {
			got.Code, got.Response = want.Code, want.Response
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s %s %s %.3000s\n(-got +want):\n%.4000s", sent.method, sent.contentType, sent.query, sent.body, diff.Diff(readable(got), readable(want)))
	}
	return want
}

func sortBytes(text string) string {
	sorted := []byte(text)
	slices.Sort(sorted)
	return string(sorted)
}

func readable(o outcome) map[string][]string {
	parts := map[string][]string{"warnings": o.Warnings, "audited": {o.Audited}, "response": strings.Split(fmt.Sprint(o.Code, o.Response), ",")}
	for name, encoded := range map[string][]byte{"old": o.AdmittedOld, "new": o.AdmittedNew, "live": o.LiveAfter, "stored": o.Stored} {
		parts[name] = strings.Split(fmt.Sprintf("%q", encoded), `\n`)
	}
	return parts
}

func TestWrites_MatchUpstream(t *testing.T) {
	const writesPerObject = 30
	original := utilruntime.ErrorHandlers
	t.Cleanup(func() { utilruntime.ErrorHandlers = original })
	utilruntime.ErrorHandlers = nil // One of them sleeps, which would advance the clock between the two handlers.
	kinds := storedKinds()
	converter := newUpstreamConverter(kinds)
	writes, shortcuts := map[string]int{}, map[string]int{}
	for i, kind := range kinds {
		endpoints := []endpoint{newEndpoint(kind, "", converter), newEndpoint(kind, "status", converter)}
		if endpoints[0].ours == nil { // The kind is deprecated.
			continue
		}
		for seed := range *seeds {
			t.Run(path.Join(kind.GroupVersion().String(), kind.Kind, fmt.Sprint(seed)), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { // Both handlers must see the same time.
					g := generator{rand.New(rand.NewPCG(seed, uint64(i))), kind, map[string]map[string]any{}}
					stored := endpoints[0].compare(t, g, nil, g.create()).Stored
					for range writesPerObject {
						time.Sleep(time.Duration(g.IntN(2)) * time.Second)
						live := decodeStored(stored)
						g.varyManagers(live)
						stored = encodeForStorage(live, kind)
						e, sent := endpoints[g.IntN(4)/3], g.next(must(runtime.Encode(legacyscheme.Codecs.LegacyCodec(kind.GroupVersion()), live)))
						if result := e.compare(t, g, stored, sent); result.Stored != nil {
							stored = result.Stored
						}
						if writes[sent.contentType]++; e.registry.usedShortcut {
							shortcuts[sent.contentType]++
						}
					}
				})
			})
		}
	}
	t.Logf("shortcuts: %v of %v; stable sets: %d", shortcuts, writes, stableSets.Len())
	for contentType, count := range writes {
		if shortcuts[contentType] < count/10 {
			t.Errorf("%s: got %d shortcuts in %d writes, want at least a tenth", contentType, shortcuts[contentType], count)
		}
	}
}

// The selector of a PodDisruptionBudget has the patch strategy "replace", which needs no directive in the patch.
func TestStrategicPatch_ReplacesTheSelectorOfADisruptionBudget(t *testing.T) {
	kind := policyv1.SchemeGroupVersion.WithKind("PodDisruptionBudget")
	e := newEndpoint(kind, "", newUpstreamConverter([]schema.GroupVersionKind{kind}))
	e.registry.stored = encodeForStorage(&policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Namespace: objectName, Name: objectName, UID: objectUID},
		Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{
			MatchLabels:      map[string]string{"app": "a"},
			MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "tier", Operator: metav1.LabelSelectorOpExists}},
		}},
	}, kind)
	for _, selector := range []string{`"selector":{}`, `"selector":{"matchLabels":{"app":"b"}}`} {
		sent := testRequest{http.MethodPatch, string(types.StrategicMergePatchType), "", "kubectl", []byte(`{"spec":{` + selector + `}}`)}
		got := e.registry.serve(e.ours.patch, sent, auditinternal.LevelNone)
		if !strings.Contains(got.Response, selector) || !e.registry.usedShortcut {
			t.Errorf("got %s with shortcut = %t, want %s with the shortcut", got.Response, e.registry.usedShortcut, selector)
		}
	}
}

// Upstream removes an applied list item that has no fields when it is applied again.
func TestApply_ItemWithoutFieldsMatchesUpstream(t *testing.T) {
	kind := storagev1.SchemeGroupVersion.WithKind("CSINode")
	e := newEndpoint(kind, "status", newUpstreamConverter([]schema.GroupVersionKind{kind}))
	stored := encodeForStorage(&storagev1.CSINode{ObjectMeta: metav1.ObjectMeta{Namespace: objectName, Name: objectName, UID: objectUID}}, kind)
	sent := testRequest{http.MethodPatch, string(types.ApplyYAMLPatchType), "fieldManager=a", "",
		[]byte(`{"apiVersion":"storage.k8s.io/v1","kind":"CSINode","metadata":{"name":"a","namespace":"a"},"status":{"storageHealth":[{}]}}`)}
	synctest.Test(t, func(t *testing.T) {
		ours, upstream := e.handlersOf(sent)
		e.registry.stored = stored
		e.registry.stored = e.registry.serve(upstream, sent, auditinternal.LevelNone).Stored
		got, want := e.registry.serve(ours, sent, auditinternal.LevelNone), e.registry.serve(upstream, sent, auditinternal.LevelNone)
		if got.Code != http.StatusOK || got.Response != want.Response {
			t.Errorf("got %d %s, want 200 %s", got.Code, got.Response, want.Response)
		}
	})
}

// A new version of Kubernetes could add a field that turns the shortcuts of a kind off.
func TestNewResource_HasALayoutUnlessObjectsCanViolateTheSchema(t *testing.T) {
	kinds := storedKinds()
	converter := newUpstreamConverter(kinds)
	var got []string
	for _, kind := range kinds {
		if r := newEndpoint(kind, "", converter).ours; r != nil && r.layout == nil {
			got = append(got, kind.Kind)
		}
	}
	slices.Sort(got)
	want := []string{"ControllerRevision", "DeviceClass", "FlowSchema", "PriorityLevelConfiguration", "ResourceClaim", "ResourceClaimTemplate", "ServiceAccount"}
	if !slices.Equal(got, want) {
		t.Errorf("got no layout for %v, want none for %v", got, want)
	}
}
