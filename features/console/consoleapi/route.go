package consoleapi

import (
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Route returns a view. A RoleBinding cannot grant a non-resource URL, so all authenticated users reach the handler,
// which shows what the user's rights allow.
var Route = hostapi.Define[Query, Answer](hostapi.Spec{
	Method: "GET", Path: "/tripod/v1/console", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized, MaxResponseBytes: 128 << 20,
})

// Answer is a page, and what the local server needs to follow a failover.
type Answer struct {
	Page Page `json:"page"`
	// Ready is false if the peer is starting or sees no leader. Another peer may then know more.
	Ready bool `json:"ready"`
	// Servers has the URL of each peer's API server.
	Servers []string `json:"servers,omitempty"`
}

// Validate returns an error that a user can act on.
func (q Query) Validate() error {
	switch {
	case q.Namespace != "" && len(validation.IsDNS1123Label(q.Namespace)) > 0:
		return fmt.Errorf("%.80q is not a valid namespace", q.Namespace)
	case q.Name != "" && len(validation.IsDNS1123Subdomain(q.Name)) > 0:
		return fmt.Errorf("%.80q is not a valid name", q.Name)
	}
	switch q.View {
	case ViewOverview, ViewHosts, ViewWorkloads, ViewVolumes, ViewCeph, ViewTimeline:
	case ViewHost:
		if q.Name == "" {
			return errors.New("the link lacks the name of a host")
		}
	case ViewWorkload:
		if q.Namespace == "" || q.Name == "" {
			return errors.New("the link lacks the namespace or the name of a workload")
		}
		if _, known := KindResources[q.Kind]; !known {
			return fmt.Errorf("%.80q is not a kind of workload, such as Deployment or Pod", q.Kind)
		}
	default:
		return fmt.Errorf("there is no view %.80q: if the link is from a newer release, upgrade Tripod", q.View)
	}
	return nil
}

// Resource is a resource of the Kubernetes API.
type Resource struct{ Group, Name string }

// KindResources has the resource of each kind of workload.
var KindResources = map[string]Resource{
	"Deployment": {"apps", "deployments"}, "StatefulSet": {"apps", "statefulsets"}, "DaemonSet": {"apps", "daemonsets"},
	"CronJob": {"batch", "cronjobs"}, "Job": {"batch", "jobs"}, "Pod": {"", "pods"},
}
