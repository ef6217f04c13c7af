package writeroutes

import (
	"reflect"
	"slices"
	"unicode/utf8"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/endpoints/handlers"
)

// patchShortcut is for the patches other than apply. The handler converts the whole object to JSON or maps and back, so it
// gets the object without the fields that the patch does not mention. They are put back before it sets the defaults.
// Managed fields are handled as in updateShortcut.
type patchShortcut struct {
	*resource
	mentioned mentions
	// withheld is not nil from begin until the fields have been put back.
	withheld []withheldField
}

type withheldField struct {
	index []int // from the root of the versioned object
	value reflect.Value
}

// newPatchShortcut adds its hooks to scope. It returns nil if the patch could read or change the managed fields.
func (r *resource) newPatchShortcut(patchType types.PatchType, body []byte, scope *handlers.RequestScope) shortcut {
	if r.layout == nil {
		return nil
	}
	mentioned := readMentions(patchType, body)
	metadata, hasMetadata := mentioned["metadata"]
	if _, hasEntries := metadata["managedFields"]; mentioned == nil || hasMetadata && metadata == nil || hasEntries {
		return nil
	}
	if !hasMetadata {
		mentioned["metadata"] = mentions{} // The handler needs the UID.
	}
	p := &patchShortcut{resource: r, mentioned: mentioned}
	scope.Defaulter, scope.Serializer = restoringDefaulter{scope.Defaulter, p}, restoringSerializer{scope.Serializer, p}
	return p
}

func (p *patchShortcut) begin(live object, _ string) object {
	versioned := p.toVersioned(live)
	if versioned == nil || slices.ContainsFunc(live.GetManagedFields(), isChangedByJSON) {
		return nil
	}
	versioned = versioned.DeepCopyObject().(object) // The new object must share nothing with the live one.
	p.withheld = []withheldField{}
	p.withhold(p.layout, reflect.ValueOf(versioned).Elem(), nil, p.mentioned)
	return versioned
}

func isChangedByJSON(entry metav1.ManagedFieldsEntry) bool {
	return !utf8.Valid(entry.FieldsV1.GetRawBytes()) || entry.Time != nil && entry.Time.IsZero()
}

func (p *patchShortcut) withhold(layout *structLayout, parent reflect.Value, parentIndex []int, mentioned mentions) {
	for i := range layout.fields {
		f := &layout.fields[i]
		if !f.composite {
			continue
		}
		value := parent.FieldByIndex(f.index)
		switch below, isMentioned := mentioned[f.name]; {
		case value.IsZero():
		case !isMentioned && survivesJSON(value):
			p.withheld = append(p.withheld, withheldField{slices.Concat(parentIndex, f.index), copyPointee(value.Addr()).Elem()})
			value.SetZero()
		case f.nested != nil && (!isMentioned || below != nil):
			p.withhold(f.nested, reflect.Indirect(value), slices.Concat(parentIndex, f.index), below)
		}
	}
}

// restore leaves withheld set if the patch has changed the kind.
func (p *patchShortcut) restore(patched runtime.Object) {
	if p.withheld == nil || patched == nil || patched.GetObjectKind().GroupVersionKind() != p.scope.Kind {
		return
	}
	for _, f := range p.withheld {
		field, err := reflect.ValueOf(patched).Elem().FieldByIndexErr(f.index)
		if err != nil {
			return
		}
		field.Set(f.value)
	}
	p.withheld = nil
}

func (p *patchShortcut) finish(live, result object, manager string) bool {
	return p.withheld == nil && p.trackUpdate(live, result, manager)
}

func (p *patchShortcut) end() { p.withheld = nil }

// restoringDefaulter is the hook for a strategic merge patch.
type restoringDefaulter struct {
	runtime.ObjectDefaulter
	patch *patchShortcut
}

func (d restoringDefaulter) Default(patched runtime.Object) {
	d.patch.restore(patched)
	d.ObjectDefaulter.Default(patched)
}

// restoringSerializer is the hook for the other patches, whose result is decoded from JSON.
type restoringSerializer struct {
	runtime.NegotiatedSerializer
	patch *patchShortcut
}

func (s restoringSerializer) DecoderToVersion(decoder runtime.Decoder, version runtime.GroupVersioner) runtime.Decoder {
	return s.NegotiatedSerializer.DecoderToVersion(restoringDecoder{decoder, s.patch}, version)
}

type restoringDecoder struct {
	runtime.Decoder
	patch *patchShortcut
}

func (d restoringDecoder) Decode(data []byte, defaults *schema.GroupVersionKind, into runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	patched, kind, err := d.Decoder.Decode(data, defaults, into)
	d.patch.restore(patched)
	return patched, kind, err
}
