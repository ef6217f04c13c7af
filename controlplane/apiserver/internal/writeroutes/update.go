package writeroutes

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// updateShortcut is for PUT. It hides the managed fields from the handler, whose field manager then does nothing, and
// tracks the changes itself.
type updateShortcut struct {
	*resource
	// body is the decoded body, and bodyEntries has its managed fields while they are hidden.
	body        object
	bodyEntries []metav1.ManagedFieldsEntry
}

// updateRegistry learns the object into which the handler decodes the body.
type updateRegistry struct {
	*write
	update *updateShortcut
}

func (r updateRegistry) New() runtime.Object {
	empty := r.write.New()
	r.update.body, _ = empty.(object)
	return empty
}

func (u *updateShortcut) begin(live object, _ string) object {
	if u.layout == nil || u.body == nil {
		return nil
	}
	u.bodyEntries = u.body.GetManagedFields()
	if u.scope.Subresource == "" && u.bodyEntries != nil && (len(u.bodyEntries) == 0 || !equalEntries(u.bodyEntries, live.GetManagedFields())) {
		return nil // The client replaces the managed fields.
	}
	u.body.SetManagedFields(nil)
	return withManagedFields(live, nil)
}

func (u *updateShortcut) finish(live, result object, manager string) bool {
	return u.trackUpdate(live, result, manager)
}

func (u *updateShortcut) end() { u.body.SetManagedFields(u.bodyEntries) }
