package writeroutes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/endpoints/handlers/fieldmanager"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/apiserver/pkg/warning"
)

// object is an object of a built-in kind, in its internal or versioned type.
type object interface {
	runtime.Object
	metav1.Object
}

// A shortcut makes it cheaper for a handler to build the new object from the live one. It must not change the live object.
type shortcut interface {
	// begin returns what the handler gets instead of the live object, or nil if the shortcut does not apply.
	begin(live object, manager string) object
	// finish turns the handler's result into what it would have built from the live object, or returns false.
	finish(live, result object, manager string) bool
	// end follows each begin that returned an object.
	end()
}

var errShortcutFailed = errors.New("the write must be repeated without its shortcut")

// write is the state of one request. Upstream's handler gets it as both its registry and its admission chain, so it acts
// before the handler reads the live object, and again when the handler has built the new one.
type write struct {
	rest.Patcher
	admit     admission.Interface
	shortcut  shortcut // may be nil
	userAgent string
	manager   string

	// updates counts the handler's calls of Update. It makes a second one, without managed fields, if the object is too large.
	updates int
	// live is set from the beginning of a shortcut until admission.
	live object
	// admitted holds the new object's managed fields after admission, where the handler would decode them to validate them.
	admitted []metav1.ManagedFieldsEntry
}

func (r *resource) newWrite(req *http.Request) *write {
	return &write{Patcher: r.registry, admit: r.admit, userAgent: req.UserAgent()}
}

func (w *write) Create(ctx context.Context, created runtime.Object, validate rest.ValidateObjectFunc, options *metav1.CreateOptions) (runtime.Object, error) {
	w.restoreManagedFields(created)
	return w.Patcher.(rest.Creater).Create(ctx, created, validate, options)
}

func (w *write) Update(
	ctx context.Context, name string, info rest.UpdatedObjectInfo, validateCreate rest.ValidateObjectFunc, validateUpdate rest.ValidateObjectUpdateFunc,
	forceAllowCreate bool, options *metav1.UpdateOptions,
) (runtime.Object, bool, error) {
	if w.updates++; w.updates == 1 {
		w.manager, info = managerOf(options.FieldManager, w.userAgent), updatedObjectInfo{info, w}
	}
	return w.Patcher.Update(ctx, name, info, validateCreate, validateUpdate, forceAllowCreate, options)
}

// managerOf returns the name of a request's field manager, or "" if upstream would have to shorten or clean it.
func managerOf(option, userAgent string) string {
	if option != "" {
		return option
	}
	name, _, _ := strings.Cut(userAgent, "/")
	if len(name) > validation.FieldManagerMaxLength || strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r > '~' }) {
		return ""
	}
	return name
}

type updatedObjectInfo struct {
	rest.UpdatedObjectInfo
	write *write
}

func (i updatedObjectInfo) UpdatedObject(ctx context.Context, live runtime.Object) (runtime.Object, error) {
	result, err := i.tryShortcut(ctx, live)
	if errors.Is(err, errShortcutFailed) {
		result, err = i.UpdatedObjectInfo.UpdatedObject(ctx, live)
	}
	if err != nil {
		return nil, err
	}
	i.write.restoreManagedFields(result)
	return result, nil
}

// tryShortcut returns errShortcutFailed only before admission, which must not run twice.
func (i updatedObjectInfo) tryShortcut(ctx context.Context, stored runtime.Object) (runtime.Object, error) {
	w := i.write
	live, ok := stored.(object)
	if !ok || w.shortcut == nil || w.manager == "" || live.GetUID() == "" {
		return nil, errShortcutFailed
	}
	substitute := w.shortcut.begin(live, w.manager)
	if substitute == nil {
		return nil, errShortcutFailed
	}
	defer w.shortcut.end()
	w.live = live
	result, err := i.UpdatedObjectInfo.UpdatedObject(ctx, substitute)
	if w.live != nil {
		w.live = nil
		return nil, errShortcutFailed
	}
	return result, err
}

func (w *write) Handles(operation admission.Operation) bool { return w.admit.Handles(operation) }

func (w *write) Validate(ctx context.Context, a admission.Attributes, o admission.ObjectInterfaces) error {
	return w.admit.(admission.ValidationInterface).Validate(ctx, a, o)
}

func (w *write) Admit(ctx context.Context, a admission.Attributes, o admission.ObjectInterfaces) error {
	chain := w.admit.(admission.MutationInterface)
	result, ok := a.GetObject().(object)
	if !ok || w.updates > 1 {
		return chain.Admit(ctx, a, o)
	}
	if w.live != nil {
		if !w.shortcut.finish(w.live, result, w.manager) {
			return errShortcutFailed
		}
		a, w.live = attributes{a, w.live}, nil
	}
	before := result.GetManagedFields()
	if err := chain.Admit(ctx, a, o); err != nil {
		return err
	}
	w.admitted = result.GetManagedFields()
	result.SetManagedFields(nil)
	if equalEntries(before, w.admitted) { // The field manager's own output is valid.
		return nil
	}
	if err := managedfields.ValidateManagedFields(w.admitted); err != nil {
		w.admitted = before
		warning.AddWarning(ctx, "", fmt.Sprintf(fieldmanager.InvalidManagedFieldsAfterMutatingAdmissionWarningFormat, err.Error()))
	}
	return nil
}

func (w *write) restoreManagedFields(result runtime.Object) {
	if w.admitted != nil {
		result.(object).SetManagedFields(w.admitted)
		w.admitted = nil
	}
}

// attributes shows admission the live object instead of a shortcut's substitute.
type attributes struct {
	admission.Attributes
	live runtime.Object
}

func (a attributes) GetOldObject() runtime.Object { return a.live }

func equalEntries(a, b []metav1.ManagedFieldsEntry) bool {
	return slices.EqualFunc(a, b, func(a, b metav1.ManagedFieldsEntry) bool {
		sameFields := a.FieldsV1 == b.FieldsV1 || a.FieldsV1 != nil && b.FieldsV1 != nil && a.FieldsV1.Equal(*b.FieldsV1)
		sameTime := a.Time.Equal(b.Time)
		a.FieldsV1, b.FieldsV1, a.Time, b.Time = nil, nil, nil, nil
		return sameFields && sameTime && a == b
	})
}

// withManagedFields returns a shallow copy of o.
func withManagedFields(o object, entries []metav1.ManagedFieldsEntry) object {
	shallow := copyPointee(reflect.ValueOf(o)).Interface().(object)
	shallow.SetManagedFields(entries)
	return shallow
}

// copyPointee returns a pointer to a shallow copy of what pointer points to.
func copyPointee(pointer reflect.Value) reflect.Value {
	shallow := reflect.New(pointer.Type().Elem())
	shallow.Elem().Set(pointer.Elem())
	return shallow
}
