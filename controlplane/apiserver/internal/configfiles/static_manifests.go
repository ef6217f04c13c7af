package configfiles

import (
	"io"

	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/admission/initializer"
	mutatingpolicy "k8s.io/apiserver/pkg/admission/plugin/policy/mutating"
	validatingpolicy "k8s.io/apiserver/pkg/admission/plugin/policy/validating"
	mutatingwebhook "k8s.io/apiserver/pkg/admission/plugin/webhook/mutating"
	validatingwebhook "k8s.io/apiserver/pkg/admission/plugin/webhook/validating"
)

// LimitStaticManifests returns a registry of the same plugins, which apply the input limits each time that they reload their
// static manifests. A plugin keeps its previous manifests while a file is past a limit.
func LimitStaticManifests(upstream *admission.Plugins) *admission.Plugins {
	limited := admission.NewPlugins()
	for _, name := range upstream.Registered() {
		limited.Register(name, func(config io.Reader) (admission.Interface, error) {
			plugin, err := createPlugin(upstream, name, config)
			if err != nil {
				return nil, err
			}
			return withLimitedLoaders(plugin), nil
		})
	}
	return limited
}

// withLimitedLoaders embeds the concrete type, because upstream finds a plugin's other dependencies by its methods.
func withLimitedLoaders(plugin admission.Interface) admission.Interface {
	switch p := plugin.(type) {
	case *validatingwebhook.Plugin:
		return limitedValidatingWebhook{p}
	case *mutatingwebhook.Plugin:
		return limitedMutatingWebhook{p}
	case *validatingpolicy.Plugin:
		return limitedValidatingPolicy{p}
	case *mutatingpolicy.Plugin:
		return limitedMutatingPolicy{p}
	}
	return plugin
}

type (
	limitedValidatingWebhook struct{ *validatingwebhook.Plugin }
	limitedMutatingWebhook   struct{ *mutatingwebhook.Plugin }
	limitedValidatingPolicy  struct{ *validatingpolicy.Plugin }
	limitedMutatingPolicy    struct{ *mutatingpolicy.Plugin }
)

func (p limitedValidatingWebhook) SetManifestLoaders(l *initializer.ManifestLoaders) {
	p.Plugin.SetManifestLoaders(limitLoaders(l))
}

func (p limitedMutatingWebhook) SetManifestLoaders(l *initializer.ManifestLoaders) {
	p.Plugin.SetManifestLoaders(limitLoaders(l))
}

func (p limitedValidatingPolicy) SetManifestLoaders(l *initializer.ManifestLoaders) {
	p.Plugin.SetManifestLoaders(limitLoaders(l))
}

func (p limitedMutatingPolicy) SetManifestLoaders(l *initializer.ManifestLoaders) {
	p.Plugin.SetManifestLoaders(limitLoaders(l))
}

func limitLoaders(l *initializer.ManifestLoaders) *initializer.ManifestLoaders {
	if l == nil || l.LoadValidatingWebhookManifests == nil { // The feature gate is off, and there are no loaders.
		return l
	}
	return &initializer.ManifestLoaders{
		LoadValidatingWebhookManifests: limitWebhookLoader(l.LoadValidatingWebhookManifests),
		LoadMutatingWebhookManifests:   limitWebhookLoader(l.LoadMutatingWebhookManifests),
		LoadValidatingPolicyManifests:  limitPolicyLoader(l.LoadValidatingPolicyManifests),
		LoadMutatingPolicyManifests:    limitPolicyLoader(l.LoadMutatingPolicyManifests),
	}
}

func limitWebhookLoader[W any](load func(dir string) ([]W, string, error)) func(string) ([]W, string, error) {
	return func(dir string) ([]W, string, error) {
		if err := checkStaticManifestLimits(dir); err != nil {
			return nil, "", err
		}
		return load(dir)
	}
}

func limitPolicyLoader[P, B any](load func(dir string) ([]P, []B, string, error)) func(string) ([]P, []B, string, error) {
	return func(dir string) ([]P, []B, string, error) {
		if err := checkStaticManifestLimits(dir); err != nil {
			return nil, nil, "", err
		}
		return load(dir)
	}
}
