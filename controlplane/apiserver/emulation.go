package apiserver

import (
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"

	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	utilversion "k8s.io/apimachinery/pkg/util/version"
	apirequest "k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	clientscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/component-base/compatibility"
	"k8s.io/kubernetes/cmd/kube-apiserver/app/options"

	"github.com/tripod-cluster/tripod/internal/kube/apisupport"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

// Support returns what this program knows about a Kubernetes version, from upstream's lifecycle data.
func Support(minor kubeversion.Minor) apisupport.Support {
	s := apisupport.Support{
		Version: minor, Served: apisupport.Kinds{}, StorageOnly: apisupport.Kinds{}, FeatureGates: sets.New[string](),
		AdmissionPlugins: sets.New(admissionPluginNames()...), DefaultGates: sets.New[string](), GateDependencies: map[string][]string{},
	}
	for _, scheme := range schemes {
		for kind, goType := range scheme.AllKnownTypes() {
			object, isObject := reflect.New(goType).Interface().(metav1.Object)
			if !isObject || kind.Version == runtime.APIVersionInternal {
				continue
			}
			kinds, apiVersion := s.Served, kind.GroupVersion().String()
			if introducedAfter(object, minor) || removedBy(object, minor) {
				kinds = s.StorageOnly
			}
			kinds[apiVersion] = append(kinds[apiVersion], kind.Kind)
		}
	}
	dependencies := utilfeature.DefaultMutableFeatureGate.Dependencies()
	for name, history := range utilfeature.DefaultMutableFeatureGate.GetAllVersioned() {
		for _, spec := range slices.Backward(history) {
			if spec.Version.GreaterThan(upstreamVersion(minor)) {
				continue
			}
			if spec.Default {
				s.DefaultGates.Insert(string(name))
			}
			for _, needed := range dependencies[name] {
				s.GateDependencies[string(name)] = append(s.GateDependencies[string(name)], string(needed))
			}
			if spec.LockToDefault {
				s.FeatureGates.Insert(fmt.Sprintf("%s=%t", name, spec.Default))
			} else {
				s.FeatureGates.Insert(string(name))
			}
			break
		}
	}
	return s
}

var admissionPluginNames = sync.OnceValue(func() []string {
	return options.NewServerRunOptions().Admission.GenericAdmission.Plugins.Registered()
})

func upstreamVersion(minor kubeversion.Minor) *utilversion.Version {
	return utilversion.MajorMinor(1, uint(minor))
}

func introducedAfter(object metav1.Object, minor kubeversion.Minor) bool {
	lifecycle, ok := object.(interface{ APILifecycleIntroduced() (int, int) })
	if !ok {
		return false
	}
	_, introduced := lifecycle.APILifecycleIntroduced()
	return introduced > int(minor)
}

func removedBy(object metav1.Object, minor kubeversion.Minor) bool {
	lifecycle, ok := object.(interface{ APILifecycleRemoved() (int, int) })
	if !ok {
		return false
	}
	_, removed := lifecycle.APILifecycleRemoved()
	return removed != 0 && removed <= int(minor)
}

// emulate makes this process use the APIs, feature gates and storage versions of an earlier version. It must be called
// before any feature gate is set, because the dependencies between the gates differ by version.
func emulate(minor kubeversion.Minor) error {
	if minor == kubeversion.Built {
		return nil
	}
	generic := options.NewServerRunOptions().GenericServerRunOptions
	effective, ok := generic.ComponentGlobalsRegistry.EffectiveVersionFor(generic.ComponentName).(compatibility.MutableEffectiveVersion)
	if !ok {
		return fmt.Errorf("the emulation version of %s cannot be set", generic.ComponentName)
	}
	effective.SetEmulationVersion(upstreamVersion(minor))
	return generic.ComponentGlobalsRegistry.Set()
}

// forVersion removes the settings that only a later version has, and returns their names. A peer therefore still starts
// after the restore of an older snapshot.
func (o Options) forVersion(minor kubeversion.Minor) (_ Options, postponed []string) {
	if minor == kubeversion.Built {
		return o, nil
	}
	filter := func(all map[string]bool, supported func(name string, value bool) bool) map[string]bool {
		kept := map[string]bool{}
		for name, value := range all {
			if supported(name, value) {
				kept[name] = value
			} else {
				postponed = append(postponed, name)
			}
		}
		return kept
	}
	support := Support(minor)
	o.FeatureGates = filter(o.FeatureGates, support.AllowsGate)
	o.RuntimeConfig = filter(o.RuntimeConfig, func(name string, enabled bool) bool {
		return !enabled || support.Served[name] != nil || support.StorageOnly[name] == nil
	})
	return o, postponed
}

// FutureResources returns an example of each resource that client-go has, but the emulated version does not have yet.
func (s *Server) FutureResources() map[schema.GroupVersionResource]runtime.Object {
	future := map[schema.GroupVersionResource]runtime.Object{}
	for kind, goType := range clientscheme.Scheme.AllKnownTypes() {
		if object, ok := reflect.New(goType).Interface().(metav1.Object); ok && introducedAfter(object, s.settings.EmulatedVersion) {
			resource, _ := apimeta.UnsafeGuessKindToResource(kind)
			future[resource] = object.(runtime.Object)
		}
	}
	return future
}

// withVersionHooks calls Config.ObservePrerelease and Config.DefersWrite.
func (s *Server) withVersionHooks(next http.Handler) http.Handler {
	observe, defers := s.settings.ObservePrerelease, s.settings.DefersWrite
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		info, ok := apirequest.RequestInfoFrom(r.Context())
		// The garbage collector watches every resource, so its requests say nothing about the site's needs.
		inProcess := r.TLS != nil && r.TLS.ServerName == genericapiserver.LoopbackClientServerNameOverride
		if ok && info.IsResourceRequest && !inProcess {
			resource := schema.GroupVersionResource{Group: info.APIGroup, Version: info.APIVersion, Resource: info.Resource}
			prerelease := strings.Contains(info.APIVersion, "alpha") || strings.Contains(info.APIVersion, "beta")
			if prerelease && observe != nil && s.generic.MergedResourceConfig.ResourceEnabled(resource) {
				if user, ok := apirequest.UserFrom(r.Context()); ok {
					observe(resource, user.GetName())
				}
			}
			if r.Method != http.MethodGet && defers != nil && defers(resource) {
				w.Header().Set("Retry-After", "10")
				http.Error(w, "this API is read-only until all peers serve it: see `controld status`", http.StatusTooManyRequests)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}
