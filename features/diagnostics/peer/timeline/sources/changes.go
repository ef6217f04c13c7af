package sources

import (
	"net/url"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

var (
	changeVerbs = map[string]string{"create": "Created", "update": "Updated", "patch": "Patched", "delete": "Deleted", "deletecollection": "Deleted a collection"}
	// Writes by the cluster's own components follow from other changes.
	componentGroups = []string{user.NodesGroup, controllerauth.Group, "system:tripod:internal", "system:bootstrappers"}
	// Writes to these API groups and subresources are routine, or change no object. PodHandler records evictions.
	ignoredAPIGroups    = []string{"authentication.k8s.io", "authorization.k8s.io", "coordination.k8s.io", "events.k8s.io"}
	ignoredSubresources = []string{"status", "token", "binding", "eviction", "exec", "attach", "portforward", "proxy"}
)

// ChangeEntries returns an entry if the audit event is a successful write by a user or a ServiceAccount. The entry has
// neither the body nor the query of the request.
func ChangeEntries(event *audit.Event) []timeline.Entry {
	if !isChange(event) {
		return nil
	}
	ref := event.ObjectRef
	e := timeline.Entry{Kind: timeline.KindChange, Message: changeVerbs[event.Verb], User: event.User.Username, RateGroup: ref.Resource}
	switch {
	case ref.Namespace == "" || ref.Resource == "namespaces":
		e.Object = strings.TrimSpace(ref.Resource + " " + ref.Name)
	case ref.Name == "":
		e.Object, e.Namespace = ref.Resource+" in "+ref.Namespace, ref.Namespace
	default:
		e.Object, e.Namespace = ref.Resource+" "+ref.Namespace+"/"+ref.Name, ref.Namespace
	}
	if ref.Subresource != "" {
		e.Message += " " + ref.Subresource
	}
	if strings.HasPrefix(e.User, "system:serviceaccount:") {
		e.Kind = timeline.KindAutomation
	}
	if event.ImpersonatedUser != nil {
		e.User += " as " + event.ImpersonatedUser.Username
	}
	return []timeline.Entry{e}
}

func isChange(event *audit.Event) bool {
	ref, status := event.ObjectRef, event.ResponseStatus
	switch {
	case event.User.Username == user.APIServerUser,
		event.Stage != audit.StageResponseComplete, changeVerbs[event.Verb] == "", ref == nil, status == nil, status.Code/100 != 2,
		ref.APIGroup == "" && ref.Resource == "events",
		slices.Contains(ignoredAPIGroups, ref.APIGroup), slices.Contains(ignoredSubresources, ref.Subresource),
		slices.ContainsFunc(event.User.Groups, func(group string) bool { return slices.Contains(componentGroups, group) }):
		return false
	case strings.HasPrefix(event.Verb, "delete"): // Its body overrides the query, so the API server filters its dry runs.
		return true
	}
	_, rawQuery, _ := strings.Cut(event.RequestURI, "?")
	query, _ := url.ParseQuery(rawQuery) // The API server also ignores malformed parameters.
	return !query.Has("dryRun")
}
