package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/server/options"
	"k8s.io/apiserver/pkg/warning"
	"k8s.io/client-go/kubernetes"
	"k8s.io/kubernetes/cmd/kube-apiserver/app"
	podsecurityadmission "k8s.io/pod-security-admission/admission"
	podsecurityapi "k8s.io/pod-security-admission/api"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/configfiles"
	"github.com/tripod-cluster/tripod/store"
)

// This file gives upstream's PodSecurity plugin the cluster's default level, and adds the remedy to its messages.

// The words with which the plugin reports a violation of the baseline level.
const (
	baselineRejection = `violates PodSecurity "baseline:`
	baselineWarning   = `would violate PodSecurity "baseline:`
)

// defaultPodSecurity is what the wrapper of the plugin needs.
type defaultPodSecurity struct {
	podsecurity.Config
	store *store.Store
	// namespaces is set after the plugin is created, and before the first request.
	namespaces podsecurityadmission.NamespaceGetter
}

// configurePodSecurity gives the plugin its defaults and its wrapper, unless it is disabled.
func (s *settings) configurePodSecurity(o *options.AdmissionOptions) (err error) {
	if slices.Contains(s.DisableAdmissionPlugins, podsecurity.Plugin) {
		return nil
	}
	if s.podSecurity.Config, err = podsecurity.Load(s.AdmissionConfig, s.Security.Profile); err != nil {
		return err
	}
	config, err := json.Marshal(s.podSecurity.PodSecurity)
	if err != nil {
		return fmt.Errorf("encode the Pod Security defaults: %w", err)
	}
	o.Plugins = configfiles.ReplaceConfig(o.Plugins, podsecurity.Plugin, config)
	o.Decorators = append(o.Decorators, &s.podSecurity)
	return nil
}

// installPodSecurity connects the wrapper to the namespaces, and keeps users from exempting their own.
func installPodSecurity(config *app.Config, s *settings, client kubernetes.Interface) {
	kube := config.KubeAPIs.ControlPlane
	s.podSecurity.namespaces = podsecurityadmission.NamespaceGetterFromListerAndClient(kube.VersionedInformers.Core().V1().Namespaces().Lister(), client)
	privileges := privilegeValidator{access: config.Aggregator.GenericConfig.Authorization.Authorizer, podSecurity: s.podSecurity.PodSecurity}
	// It comes first, so that a refused object uses no quota.
	kube.Generic.AdmissionControl = admission.NewChainHandler(privileges, kube.Generic.AdmissionControl)
}

// Decorate implements admission.Decorator.
func (d *defaultPodSecurity) Decorate(plugin admission.Interface, name string) admission.Interface {
	validator, validates := plugin.(admission.ValidationInterface)
	if name != podsecurity.Plugin || !validates {
		return plugin
	}
	return baselineValidator{validator, d}
}

type baselineValidator struct {
	admission.ValidationInterface
	*defaultPodSecurity
}

// Validate implements admission.ValidationInterface.
func (v baselineValidator) Validate(ctx context.Context, a admission.Attributes, o admission.ObjectInterfaces) error {
	warnings := baselineWarnings{v.defaultPodSecurity, ctx, a.GetNamespace()}
	err := v.ValidationInterface.Validate(warning.WithWarningRecorder(ctx, warnings), a, o)
	rejection, isStatus := errors.AsType[*apierrors.StatusError](err)
	if !isStatus || !strings.Contains(rejection.ErrStatus.Message, baselineRejection) {
		return err
	}
	if v.awaitsExemptions(ctx, a.GetNamespace()) {
		return nil
	}
	rejection.ErrStatus.Message += rejectionAdvice(a, rejection.ErrStatus.Message)
	return rejection
}

// awaitsExemptions reports whether a namespace has only the default level, and the cluster does not enforce that yet. The
// label privileged counts too, because the leader may have set it since the plugin read the namespace.
func (d *defaultPodSecurity) awaitsExemptions(ctx context.Context, name string) bool {
	enforcement, err := podsecurity.ReadEnforcement(d.store)
	if err != nil || d.Overridden || enforcement.IsOn() {
		return false
	}
	namespace, err := d.namespaces.GetNamespace(ctx, name)
	return err == nil && (namespace.Labels[podsecurity.EnforceLabel] == "" || podsecurity.IsExempt(namespace))
}

// rejectionAdvice recognizes the pods of `kubectl debug`, whose default profile exceeds the baseline level. A debugging
// session is no reason to exempt a namespace.
func rejectionAdvice(a admission.Attributes, message string) string {
	switch {
	case strings.HasPrefix(a.GetName(), "node-debugger-"):
		return ". A cluster administrator can run `kubectl debug` for a node with `--namespace kube-system`"
	case strings.Contains(message, `"SYS_PTRACE"`):
		return ". For `kubectl debug`, add `--profile=baseline`" + exemptionAdvice(a.GetNamespace())
	}
	return exemptionAdvice(a.GetNamespace())
}

func exemptionAdvice(namespace string) string {
	return fmt.Sprintf(". A cluster administrator can allow such pods with `%s`, which makes whoever can create pods there root on the nodes",
		podsecurity.ExemptCommand(namespace))
}

// baselineWarnings passes the plugin's warnings on to the client of one request.
type baselineWarnings struct {
	*defaultPodSecurity
	request   context.Context
	namespace string
}

// AddWarning implements warning.Recorder.
func (w baselineWarnings) AddWarning(agent, text string) {
	if !strings.HasPrefix(text, baselineWarning) {
		warning.AddWarning(w.request, agent, text)
		return
	}
	namespace, err := w.namespaces.GetNamespace(w.request, w.namespace)
	switch {
	case err != nil || !podsecurity.IsExempt(namespace):
		warning.AddWarning(w.request, agent, text+exemptionAdvice(w.namespace))
	case !w.WarnsOnlyOfRejections || namespace.Labels[podsecurityapi.WarnLevelLabel] != "":
		warning.AddWarning(w.request, agent, text)
	}
}
