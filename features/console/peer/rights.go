package peer

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/diagnostics/inspectapi"
)

var (
	podResource   = consoleapi.KindResources["Pod"]
	claimResource = consoleapi.Resource{Name: "persistentvolumeclaims"}
	eventResource = consoleapi.Resource{Name: "events"}
	// listedResources are those that the console lists for a team member.
	listedResources = []consoleapi.Resource{
		podResource, consoleapi.KindResources["Deployment"], consoleapi.KindResources["StatefulSet"], consoleapi.KindResources["DaemonSet"],
		consoleapi.KindResources["CronJob"], consoleapi.KindResources["Job"], claimResource, eventResource,
	}
)

// rights says what a user may see.
type rights struct {
	// site is set for a user who may get the report, which describes all hosts and namespaces.
	site bool
	// namespaces has the resources that a team member may list in each of their namespaces.
	namespaces map[string][]consoleapi.Resource
}

func (r rights) mayList(namespace string, resource consoleapi.Resource) bool {
	return r.site || slices.Contains(r.namespaces[namespace], resource)
}

// seesNothing is true for most ServiceAccounts. Their requests must not make the peer read the site.
func (r rights) seesNothing() bool { return !r.site && len(r.namespaces) == 0 }

// identityOf returns a text that differs between any two users whom an authorizer could treat differently.
func identityOf(u user.Info) (string, error) {
	encoded, err := json.Marshal(user.DefaultInfo{Name: u.GetName(), UID: u.GetUID(), Groups: u.GetGroups(), Extra: u.GetExtra()})
	return string(encoded), err
}

func (s Sources) maySeeSite(ctx context.Context, u user.Info) (bool, error) {
	return s.Allows(ctx, authorizer.AttributesRecord{User: u, Verb: "get", Path: inspectapi.ReportRoute.Path})
}

func accessTo(u user.Info, verb, namespace string, resource consoleapi.Resource) authorizer.AttributesRecord {
	return authorizer.AttributesRecord{
		User: u, Verb: verb, Namespace: namespace, APIGroup: resource.Group, APIVersion: "v1", Resource: resource.Name, ResourceRequest: true,
	}
}

// memberRights finds the namespaces in which a user may list something. RoleBindings only tell where to ask the authorizer.
func (s Sources) memberRights(ctx context.Context, u user.Info) (rights, error) {
	r := rights{namespaces: map[string][]consoleapi.Resource{}}
	everywhere, err := s.listable(ctx, u, "")
	if err != nil {
		return r, err
	}
	bindings, err := s.roleBindings()
	if err != nil {
		return r, err
	}
	bound := map[string]bool{}
	for _, binding := range bindings {
		if slices.ContainsFunc(binding.Subjects, func(subject rbacv1.Subject) bool { return isSubject(u, subject, binding.Namespace) }) {
			bound[binding.Namespace] = true
		}
	}
	namespaces, err := s.namespaces()
	if err != nil {
		return r, err
	}
	for _, namespace := range namespaces {
		resources := everywhere
		if bound[namespace.Name] {
			if resources, err = s.listable(ctx, u, namespace.Name); err != nil {
				return r, err
			}
		}
		if len(resources) > 0 {
			r.namespaces[namespace.Name] = resources
		}
	}
	return r, nil
}

func (s Sources) listable(ctx context.Context, u user.Info, namespace string) (resources []consoleapi.Resource, _ error) {
	for _, resource := range listedResources {
		allowed, err := s.Allows(ctx, accessTo(u, "list", namespace, resource))
		// RBAC reports a binding to a missing role as an error, which must not hide the user's other namespaces.
		if err != nil && ctx.Err() != nil {
			return nil, fmt.Errorf("check access: %w", err)
		}
		if allowed {
			resources = append(resources, resource)
		}
	}
	return resources, nil
}

func isSubject(u user.Info, subject rbacv1.Subject, bindingNamespace string) bool {
	switch subject.Kind {
	case rbacv1.UserKind:
		return subject.Name == u.GetName()
	case rbacv1.GroupKind:
		return slices.Contains(u.GetGroups(), subject.Name)
	case rbacv1.ServiceAccountKind:
		if subject.Namespace != "" {
			bindingNamespace = subject.Namespace
		}
		return serviceaccount.MatchesUsername(bindingNamespace, subject.Name, u.GetName())
	}
	return false
}

func denySite(what string) consoleapi.Denial {
	return consoleapi.Denial{What: what, Ask: "Ask an administrator for the ClusterRole " + inspectapi.ViewerRole + "."}
}

func denyInNamespace(what, right, namespace string) consoleapi.Denial {
	return consoleapi.Denial{
		What: what + " in the namespace " + namespace,
		Ask:  "Ask an administrator for the right to " + right + " there, which the role view includes.",
	}
}
