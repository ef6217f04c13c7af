package directwrite

import (
	"context"
	"net/http"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/kubernetes/pkg/apis/core"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

var (
	eventKind     = corev1.SchemeGroupVersion.WithKind("Event")
	eventResource = corev1.SchemeGroupVersion.WithResource("events")
)

func (w *Writer) decodeEvent(write nodefeed.Write, u user.Info, userAgent string) (operation, bool) {
	event, ok := decodeObject[*core.Event](write, eventKind)
	manager, _, _ := strings.Cut(userAgent, "/")
	if !ok || manager == "" || len(validation.ValidateFieldManager(manager, nil)) > 0 {
		return operation{}, false
	}
	fields, ok := eventFields(*event)
	event.ManagedFields = []metav1.ManagedFieldsEntry{{Manager: manager, Operation: metav1.ManagedFieldsOperationUpdate,
		APIVersion: eventKind.Version, Time: new(metav1.Now().Rfc3339Copy()), FieldsType: "FieldsV1", FieldsV1: metav1.NewFieldsV1(fields)}}
	return operation{method: http.MethodPost, verb: "create", resource: eventResource, status: http.StatusCreated,
		store: func(ctx context.Context) (runtime.Object, error) { return w.createEvent(ctx, u, event) }}, ok
}

func (w *Writer) createEvent(ctx context.Context, u user.Info, event *core.Event) (runtime.Object, error) {
	options := &metav1.CreateOptions{TypeMeta: optionsType("CreateOptions")}
	attributes := admission.NewAttributesRecord(event, nil, eventKind, event.Namespace, event.Name, eventResource, "", admission.Create, options, false, u)
	if err := w.mutate(ctx, attributes, &event.ObjectMeta); err != nil {
		return nil, err
	}
	return w.events.Create(ctx, event, rest.AdmissionToValidateObjectFunc(w.server.AdmissionControl, attributes, w.objects), options)
}

// eventFields returns the fields that an Event's creator owns, as FieldsV1. It returns false if the Event has no fields, or
// any that client-go's recorder does not usually set.
func eventFields(e core.Event) (string, bool) {
	source := joinFields(takeField(&e.Source.Component, `"f:component":{}`), takeField(&e.Source.Host, `"f:host":{}`))
	if source != "" {
		source = `"f:source":{` + source + "}"
	}
	fields := joinFields(
		takeField(&e.Count, `"f:count":{}`),
		takeField(&e.FirstTimestamp, `"f:firstTimestamp":{}`),
		takeField(&e.InvolvedObject, `"f:involvedObject":{}`),
		takeField(&e.LastTimestamp, `"f:lastTimestamp":{}`),
		takeField(&e.Message, `"f:message":{}`),
		takeField(&e.Reason, `"f:reason":{}`),
		takeField(&e.ReportingController, `"f:reportingComponent":{}`),
		takeField(&e.ReportingInstance, `"f:reportingInstance":{}`),
		source,
		takeField(&e.Type, `"f:type":{}`),
	)
	e.TypeMeta, e.Name, e.Namespace = metav1.TypeMeta{}, "", ""
	return "{" + fields + "}", fields != "" && reflect.ValueOf(e).IsZero()
}

// takeField clears a field, and returns entry if it was set.
func takeField[T comparable](field *T, entry string) string {
	var zero T
	if *field == zero {
		return ""
	}
	*field = zero
	return entry
}

func joinFields(entries ...string) string {
	return strings.Join(slices.DeleteFunc(entries, func(entry string) bool { return entry == "" }), ",")
}
